import { accessSync, constants, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'

/** Creates a temporary directory that is removed when the current test finishes. */
export function temporaryDirectory(parent: string = tmpdir()): string {
  const directory = mkdtempSync(join(parent, 'holdfast-test-'))
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }))
  return directory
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
