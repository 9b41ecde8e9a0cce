import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { onTestFinished, vi } from 'vitest'

/**
 * Keeps what the current test writes to standard error out of the output, where an expected complaint would look
 * like a failure. Returns a function that returns the text so far.
 */
export function captureStderr(): () => string {
  let captured = ''
  const { writeSync } = fs
  vi.spyOn(process.stderr, 'write').mockImplementation((text) => {
    captured += text
    return true
  })
  // The failpoints bypass the stream.
  const direct = vi.spyOn(fs, 'writeSync').mockImplementation((descriptor, data, ...rest) => {
    if (descriptor !== 2) return writeSync(descriptor, data, ...rest)
    captured += Buffer.from(data).toString()
    return Buffer.byteLength(data)
  })
  syncBuiltinESMExports()
  onTestFinished(() => {
    direct.mockRestore()
    syncBuiltinESMExports()
  })
  return () => captured
}
