/**
 * Reads the soft resource limits of this process, in bytes. They are `Infinity` on systems other than Linux.
 */
import { readFileSync } from 'node:fs'

/** Returns RLIMIT_FSIZE (`ulimit -f`). */
export function maxFileSize(): number {
  return readLimit('Max file size')
}

/** Returns RLIMIT_AS (`ulimit -v`). */
export function maxAddressSpace(): number {
  return readLimit('Max address space')
}

function readLimit(name: string): number {
  try {
    const soft = new RegExp(`^${name}\\s+(\\d+)`, 'm').exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]
    return soft === undefined ? Number.POSITIVE_INFINITY : Number(soft)
  } catch {
    return Number.POSITIVE_INFINITY
  }
}
