/**
 * Temporary directories for tests that do not depend on durability. Uses tmpfs where available, for speed.
 */
import { accessSync, constants, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const inMemory = '/dev/shm'

/** Creates a directory. The caller removes it with {@link removeDirectory}. */
export function temporaryDirectory(): string {
  return mkdtempSync(join(isWritable(inMemory) ? inMemory : tmpdir(), 'holdfast-test-'))
}

function isWritable(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK)
    return true
  } catch {
    return false
  }
}

export function removeDirectory(directory: string): void {
  rmSync(directory, { recursive: true, force: true })
}
