/**
 * Snapshot IDs consist of an index, a term, a timestamp and a random suffix. The fields have a fixed width,
 * so IDs sort lexicographically from oldest to newest.
 *
 * The index comes first because it measures how much state a snapshot restores, and recovery compares it with
 * the purge boundary and the applied index. Sorting by term first would give the same order for committed
 * entries, because terms never decrease.
 */
import { randomBytes } from 'node:crypto'
import { snapshotIdPattern } from '../../base/files/index.ts'

const digits = 16

interface SnapshotIdFields {
  readonly index: number
  readonly term: number
  /** Unix time in milliseconds, raised if necessary to be strictly increasing within a directory. */
  readonly timestamp: number
}

/** Creates a unique ID. The random suffix distinguishes snapshots with identical fields. */
export function createSnapshotId({ index, term, timestamp }: SnapshotIdFields): string {
  const numbers = [index, term, timestamp].map((number) => String(number).padStart(digits, '0'))
  return `${numbers.join('-')}-${randomBytes(4).toString('hex')}`
}

/** Returns `undefined` if `name` is not a valid snapshot ID. */
export function parseSnapshotId(name: string): SnapshotIdFields | undefined {
  const found = snapshotIdPattern.exec(name)
  if (found === null) return undefined
  const [index = 0, term = 0, timestamp = 0] = found.slice(1).map(Number)
  const isValid = [index, term, timestamp].every(Number.isSafeInteger)
  return isValid ? { index, term, timestamp } : undefined
}
