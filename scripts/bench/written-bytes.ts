import { existsSync, readFileSync, statSync } from 'node:fs'

/**
 * Returns the bytes that the block device under `directory` has written, or NaN if that is unknown. It counts the
 * writes of all processes. The counter of a process would be wrong, because Linux charges it for a whole folio
 * (a group of cached pages) however little of that is written.
 */
export function writtenBytes(directory: string) {
  const { dev } = statSync(directory, { bigint: true })
  const [major, minor] = [(dev >> 8n) & 0xfffn, (dev & 0xffn) | ((dev >> 12n) & 0xfff00n)]
  const counters = `/sys/dev/block/${major}:${minor}/stat`
  return existsSync(counters)
    ? 512 * Number(readFileSync(counters, 'utf8').trim().split(/\s+/)[6])
    : Number.NaN
}
