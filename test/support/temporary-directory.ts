import { accessSync, constants, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'

/** Creates a temporary directory that is removed when the current test finishes. */
export function temporaryDirectory(parent: string = tmpdir()): string {
  const directory = mkdtempSync(join(parent, 'holdfast-test-'))
  onTestFinished(() => removeDirectory(directory))
  return directory
}

/** Removes a temporary directory, in which a test may have left files open. */
export function removeDirectory(directory: string): void {
  try {
    rmSync(directory, { recursive: true, force: true })
  } catch (error) {
    // Windows keeps open files. `temporary-root.ts` removes them at the end.
    if (process.platform !== 'win32') throw error
  }
}

/** Like {@link temporaryDirectory}, but on tmpfs where there is one, for tests that need no real disk. */
export function fastDirectory(): string {
  try {
    accessSync('/dev/shm', constants.W_OK)
  } catch {
    return temporaryDirectory()
  }
  return temporaryDirectory('/dev/shm')
}
