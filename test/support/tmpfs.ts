/** Small file systems that tests can fill. Mounting one needs privileges. */
import { execFileSync, spawnSync } from 'node:child_process'
import { closeSync, existsSync, mkdtempSync, openSync, rmSync, statfsSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { temporaryDirectory } from './temporary-directory.ts'

/** Consumes all free space on the file system, with a file in `directory`. Returns the file's path. */
export function fillUp(directory: string): string {
  const path = join(directory, 'filler')
  const { bavail, bsize } = statfsSync(directory)
  const bulkBytes = bavail * bsize - 2 ** 22
  // Only a shortcut for a large file system. If it fails, it keeps what it has allocated.
  if (bulkBytes > 0) spawnSync('fallocate', ['--length', String(bulkBytes), path])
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

/** Leaves a tmpfs without inodes, by lowering its limit to the number in use. */
export function takeInodes(directory: string): void {
  const { files, ffree } = statfsSync(directory)
  execFileSync('mount', ['-o', `remount,nr_inodes=${files - ffree}`, directory])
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

/** Mounts a new ext4 for the duration of the test, and returns its directory. Its image is a sparse file. */
export function mountExt4(sizeGib: number): string {
  const [image, directory] = [join(temporaryDirectory(), 'image'), temporaryDirectory()]
  execFileSync('mkfs.ext4', ['-q', '-m', '0', '-E', 'lazy_journal_init', image, `${sizeGib}G`])
  // No test cuts the power, so the image need not be flushed.
  execFileSync('mount', ['-o', 'loop,nobarrier,noinit_itable', image, directory])
  onTestFinished(() => void execFileSync('umount', ['--lazy', directory]))
  return directory
}

export function canMountExt4(): boolean {
  return canMount() && existsSync('/dev/loop-control') && spawnSync('mkfs.ext4', ['-V']).status === 0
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
