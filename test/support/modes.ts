/** Checks the modes of real files. */
import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { needs } from './needs.ts'

/** Sets the umask for the rest of the test. Child processes inherit it. */
export function useUmask(mask: number): void {
  needs('POSIX permissions')
  const previous = process.umask(mask)
  onTestFinished(() => void process.umask(previous))
}

export function modeOf(path: string): string {
  return (lstatSync(path).mode & 0o777).toString(8)
}

/** Returns the relative path of everything in `directory`. */
export function pathsIn(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
}

/** Describes the directories in `directory` that do not have mode 0700, and the files that do not have 0600. */
export function findExposed(directory: string): string[] {
  return pathsIn(directory).flatMap((path) => {
    const stats = lstatSync(join(directory, path), { throwIfNoEntry: false })
    if (stats === undefined || (stats.mode & 0o777) === (stats.isDirectory() ? 0o700 : 0o600)) return []
    return [`${path} has mode ${(stats.mode & 0o777).toString(8)}`]
  })
}
