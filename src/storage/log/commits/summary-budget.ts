/**
 * Keeps the segment summary small enough for the journal's reserve files, so that votes still succeed on a
 * full disk. A reserve file is divided into eighths, and a more important commit may grow the summary further:
 *
 *     | entries and large values | replacements | small keys | deferred changes | the commit |
 *     0                         4/8            5/8          6/8                7/8           1
 *
 * The first three marks limit the summary. Their inverses, 2, 8/5 and 4/3, turn the size of a summary into the
 * size of the file that it needs. `docs/design.md` explains why one limit would not be enough.
 */
import type { WritePriority } from '../../journal/index.ts'
import { isFile, type MetaValue } from './change.ts'

/**
 * Every value is charged at least the size of the largest vote, so that changing a vote never counts as
 * growth.
 */
export const smallValueBytes = 320

/** The bytes that an entry range occupies in the summary, with its segment's row in the journal's table. */
export const rangeBudget = 64

export interface Budgeted {
  readonly summaryBudget: number
  readonly meta: ReadonlyMap<string, MetaValue>
}

type MetaChanges = ReadonlyMap<string, MetaValue | undefined>

/** Returns an upper bound on the bytes that a key occupies in the summary or in a commit. */
export function budgetOf(key: string, value: MetaValue | undefined): number {
  return value === undefined ? 0 : 8 + 3 * key.length + Math.max(smallValueBytes, inlineBytes(value))
}

/**
 * Returns the size of reserve file that must exist before a commit is accepted.
 * @param runs The number of runs of entries in the commit. Each may start a new range.
 */
export function requiredReserveBytes(
  content: Budgeted,
  changes: MetaChanges | undefined,
  runs: number,
  priority: WritePriority,
): number {
  let growth = 0
  let bulkGrowth = 0
  for (const [key, value] of changes ?? []) {
    const added = budgetOf(key, value) - budgetOf(key, content.meta.get(key))
    growth += added
    if (value !== undefined && inlineBytes(value) > smallValueBytes) bulkGrowth += added
  }
  const summaryBudget = content.summaryBudget + runs * rangeBudget
  if (priority === 'normal') return 2 * (summaryBudget + growth)
  return Math.max(
    priority === 'replacement' ? (8 / 5) * (summaryBudget + growth) : 0,
    growth > 0 ? (4 / 3) * (summaryBudget + growth) : 0,
    growth > 0 && bulkGrowth > 0 ? 2 * (summaryBudget + bulkGrowth) : 0,
  )
}

/** Returns whether `changes` can be committed together with a vote, without allocating any space. */
export function fitsReserve(content: Budgeted, changes: MetaChanges, reserveBytes: number): boolean {
  let commitBytes = 0
  let growth = 0
  for (const [key, value] of changes) {
    commitBytes += budgetOf(key, value ?? new Uint8Array())
    growth += Math.max(0, budgetOf(key, value) - budgetOf(key, content.meta.get(key)))
  }
  return (
    commitBytes <= reserveBytes / 8 && (growth === 0 || 2 * (content.summaryBudget + growth) <= reserveBytes)
  )
}

function inlineBytes(value: MetaValue): number {
  return isFile(value) ? 0 : value.length
}
