/** Small file systems that tests can fill. Mounting one needs privileges. */
import { execFileSync, spawnSync } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'

/** Consumes all free space on the file system, with a file in `directory`. Returns the file's path. */
export function fillUp(directory: string): string {
  const path = join(directory, 'filler')
  const descriptor = openSync(path, 'a')
  try {
    for (;;) writeSync(descriptor, new Uint8Array(4096))
  } catch (error) {
    expect(error).toMatchObject({ code: 'ENOSPC' })
  } finally {
    closeSync(descriptor)
  }
  return path
}

/** Mounts a tmpfs on `directory` for the duration of the test, and returns `directory`. */
export function mountTmpfs(directory: string, sizeMib: number): string {
  expect(mount(directory, sizeMib), `mount ${directory}`).toBe(true)
  onTestFinished(() => void execFileSync('umount', [directory]))
  return directory
}

/** Returns whether the mount succeeded. */
function mount(directory: string, sizeMib: number): boolean {
  return spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${sizeMib}m`, 'tmpfs', directory]).status === 0
}

export function canMount(): boolean {
  if (process.geteuid?.() !== 0) return false
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
  try {
    if (!mount(directory, 1)) return false
    execFileSync('umount', [directory])
    return true
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}
