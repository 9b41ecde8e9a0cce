import { readdirSync, readlinkSync } from 'node:fs'

/** Lists the paths of this process's open files, including deleted ones. Linux only. */
export function openFiles(): string[] {
  return readdirSync('/proc/self/fd').flatMap((name) => {
    try {
      return [readlinkSync(`/proc/self/fd/${name}`)]
    } catch {
      // The descriptor used to list the directory is already closed.
      return []
    }
  })
}
