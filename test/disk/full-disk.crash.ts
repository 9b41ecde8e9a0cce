import { execFileSync, spawnSync } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test } from 'vitest'
import { openLmdbLog } from '../../src/log/lmdb/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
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
    [1, 5000],
    [20, 3000],
    [3, 50_000],
  ])(
    'atomically rejects a batch of %i entries of %i bytes, and accepts appends after a trim',
    (entries, bytes) => {
      const directory = join(temporaryDirectory(), 'log')
      const run = runChild('fill', [directory, String(entries), String(bytes)], underFileSizeLimit(4096))
      expectUsable(run, entries)
    },
  )

  test.skipIf(!canMount())('stays usable on a full tmpfs (needs permission to mount)', () => {
    const directory = join(mounted(), 'log')
    expectUsable(runChild('fill', [directory, '7', '5000']), 7)
  })

  test.skipIf(!canMount())('runs `holdfast verify` (needs permission to mount)', () => {
    const directory = join(mounted(), 'log')
    openLmdbLog(directory, { create: true }).close()
    fillUp(directory)
    const program = fileURLToPath(new URL('../../dist/src/cli/main.js', import.meta.url))
    const { status, stderr } = spawnSync(process.execPath, [program, 'verify', directory], {
      encoding: 'utf8',
    })
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
  })
})

/** Consumes all free space on the file system. */
function fillUp(directory: string): void {
  const descriptor = openSync(join(directory, 'filler'), 'a')
  try {
    for (;;) writeSync(descriptor, new Uint8Array(4096))
  } catch (error) {
    expect(error).toMatchObject({ code: 'ENOSPC' })
  } finally {
    closeSync(descriptor)
  }
}

/** Mounts a 4 MiB tmpfs for the duration of the test. */
function mounted(): string {
  const directory = temporaryDirectory()
  mount(directory)
  onTestFinished(() => void execFileSync('umount', [directory]))
  return directory
}

/** Returns whether the mount succeeded. */
function mount(directory: string): boolean {
  return spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=4m', 'tmpfs', directory]).status === 0
}

function canMount(): boolean {
  if (process.geteuid?.() !== 0) return false
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
  try {
    if (!mount(directory)) return false
    execFileSync('umount', [directory])
    return true
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}
