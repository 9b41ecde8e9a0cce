import { writeSync } from 'node:fs'

const STDERR = 2
const RETRY_MS = 1

/**
 * Writes a line to standard error synchronously. `process.stderr` may buffer, for example in a worker thread,
 * and would lose the line in a `crash`. Errors are ignored so that diagnostics cannot cause a fault.
 */
export function writeLineToStderr(line: string): void {
  let rest: Uint8Array = Buffer.from(`${line}\n`)
  while (rest.length > 0) {
    try {
      rest = rest.subarray(writeSync(STDERR, rest))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return
      // The pipe is full. Wait for the reader.
      blockThread(RETRY_MS)
    }
  }
}

/** Blocks this thread for `durationMs` without using the CPU. */
export function blockThread(durationMs: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, durationMs)
}
