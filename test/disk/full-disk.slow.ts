import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { openLmdbLog } from '../../src/log/lmdb-log/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { canMount, fillUp, mountTmpfs } from '../tmpfs.ts'
import { type ChildRun, runChild } from './run-child.ts'

/** Returns a command prefix that limits the size of written files (RLIMIT_FSIZE). */
function underFileSizeLimit(kib: number): string[] {
  return ['bash', '-c', `ulimit -f ${kib}; exec "$@"`, 'bash']
}

function expectUsable({ status, stderr, messages }: ChildRun, entries: number): void {
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
  const [rejected, later] = messages
  expect(rejected).toMatchObject({ name: 'WriteFailedError', reason: 'no_space', inDoubt: false, audit: [] })
  expect(rejected.acked).toBeGreaterThan(0)
  expect(rejected.nextIndex).toBe(rejected.acked)
  const nextIndex = rejected.acked - 1 + 100 * entries
  expect(later).toEqual({ firstIndex: nextIndex - entries, nextIndex, audit: [] })
}

describe('on a full disk', () => {
  test.each([
    [1, 5000, 0],
    [20, 3000, 0],
    [3, 50_000, 0],
    [1, 5000, 64],
    [20, 3000, 1],
    [3, 50_000, 64],
  ])(
    'atomically rejects a batch of %i entries of %i bytes with %i writers, and accepts appends after a trim',
    (entries, bytes, writers) => {
      const directory = join(temporaryDirectory(), 'log')
      const run = runChild('fill', [directory, entries, bytes, writers].map(String), underFileSizeLimit(4096))
      expectUsable(run, entries)
    },
  )

  test.skipIf(!canMount())('stays usable on a full tmpfs (needs permission to mount)', () => {
    const directory = join(mountTmpfs(temporaryDirectory(), 4), 'log')
    expectUsable(runChild('fill', [directory, '7', '5000', '8']), 7)
  })

  test.skipIf(!canMount())('runs `holdfast verify` (needs permission to mount)', () => {
    const directory = join(mountTmpfs(temporaryDirectory(), 4), 'log')
    openLmdbLog(directory, { create: true }).close()
    fillUp(directory)
    const program = fileURLToPath(new URL('../../dist/src/cli/main.js', import.meta.url))
    const { status, stderr } = spawnSync(process.execPath, [program, 'verify', directory], {
      encoding: 'utf8',
    })
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
  })
})
