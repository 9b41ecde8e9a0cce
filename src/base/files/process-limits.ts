/**
 * Reads the soft resource limits of this process. They are `Infinity` on systems other than Linux.
 */
import { readFileSync } from 'node:fs'

/** Returns RLIMIT_AS (`ulimit -v`) in bytes. */
export function maxAddressSpace(): number {
  return readLimit('Max address space')
}

/** Returns RLIMIT_NOFILE (`ulimit -n`). */
export function maxOpenFiles(): number {
  return readLimit('Max open files')
}

function readLimit(name: string): number {
  try {
    const soft = new RegExp(`^${name}\\s+(\\d+)`, 'm').exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]
    return soft === undefined ? Number.POSITIVE_INFINITY : Number(soft)
  } catch {
    return Number.POSITIVE_INFINITY
  }
}
