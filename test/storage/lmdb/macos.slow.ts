/** On macOS, the `O_DSYNC` write of LMDB's meta page stays in the drive's cache. Only an fsync makes it durable. */

import { once } from 'node:events'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import { prepareProgram } from '../../support/program.ts'
import { isStraceMissing, readCalls, strace } from '../../support/strace.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

async function trace(way: string, inject: readonly string[] = []) {
  const program = await prepareProgram(['test/storage/lmdb/macos-worker.ts'])
  const recording = join(temporaryDirectory(), 'calls')
  const child = program.spawn(
    [temporaryDirectory(), way],
    strace(recording, 'write,pwrite64,fsync,fdatasync', inject),
  )
  const [output] = await Promise.all([text(child.stdout as Readable), once(child, 'close')])
  const calls = readCalls(recording)
  const end = calls.findIndex(({ args }) => args.includes('"end: '))
  return { outcome: output.trim().split('\n').at(-1), calls: calls.slice(0, end) }
}

describe.skipIf(isStraceMissing)('as on macOS (needs strace)', () => {
  test.each(['write', 'writeSync', 'transact', 'flush'])(
    '%s flushes the data file after its meta page',
    async (way) => {
      const { outcome, calls } = await trace(way)
      expect(outcome).toBe('end: acknowledged')
      const begin = calls.findIndex(({ args }) => args.includes('"begin'))
      const onDataFile = calls.slice(begin).filter(({ path }) => path?.endsWith('/data.mdb'))
      expect(onDataFile.slice(-3).map(({ name }) => name)).toEqual(['fdatasync', 'pwrite64', 'fsync'])
    },
  )

  // Any other error would be in doubt anyway.
  test.each(['write', 'writeSync', 'transact'])(
    '%s is in doubt if that flush fails with ENOSPC',
    async (way) => {
      const flushes = (await trace(way)).calls.filter(({ name }) => name === 'fsync').length
      expect((await trace(way, [`fsync:error=ENOSPC:when=${flushes}`])).outcome).toBe('end: in doubt')
    },
  )
})
