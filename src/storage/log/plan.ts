/**
 * Reduces a list of operations to their net effect. Planning is pure, so an invalid operation throws before
 * any state has changed.
 */

import type { EntryRun } from './backend.ts'
import type { LogBounds } from './bounds.ts'
import * as logBounds from './bounds.ts'
import type { LogOp } from './log-store.ts'

/** The net effect of the deferred operations, which is visible but not yet durable. */
export interface PendingChanges {
  readonly bounds: LogBounds
  /** Metadata changes. `undefined` deletes a key. */
  readonly meta: ReadonlyMap<string, Uint8Array | undefined>
}

export interface Plan extends PendingChanges {
  readonly runs: readonly EntryRun[]
  /** The index from which stored entries must be deleted. */
  readonly truncateFrom: number
  readonly counts: PlanCounts
}

export interface PlanCounts {
  readonly appendedEntries: number
  readonly appendedBytes: number
  readonly truncatedEntries: number
  readonly trimmedEntries: number
}

/**
 * Returns the result of applying `ops` to `pending`, in order.
 * @throws {CompactedError} If a `replaceSuffix` starts at a trimmed or compacted index.
 * @throws {LogGapError} If a `replaceSuffix` would leave a gap.
 */
export function planOps(pending: PendingChanges, ops: readonly LogOp[]): Plan {
  let bounds = pending.bounds
  let runs: EntryRun[] = []
  let truncateFrom = Number.MAX_SAFE_INTEGER
  let changedMeta: Map<string, Uint8Array | undefined> | undefined
  const counts = { appendedEntries: 0, appendedBytes: 0, truncatedEntries: 0, trimmedEntries: 0 }

  const addRun = (from: number, entries: readonly Uint8Array[]): void => {
    if (entries.length === 0) return
    // Copy the array, because a failpoint callback could modify it before it is written.
    const run = createRun(from, entries.slice())
    runs.push(run)
    counts.appendedEntries += entries.length
    counts.appendedBytes += run.bytes
  }

  const setMeta = (key: string, value: Uint8Array | undefined): void => {
    changedMeta ??= new Map(pending.meta)
    changedMeta.set(key, value)
  }

  for (const op of ops) {
    switch (op.kind) {
      case 'append': {
        const from = logBounds.nextIndex(bounds)
        bounds = logBounds.afterAppend(bounds, op.entries.length)
        addRun(from, op.entries)
        break
      }
      case 'replaceSuffix': {
        const before = bounds
        bounds = logBounds.afterReplaceSuffix(before, op.from, op.entries.length)
        if (op.from < before.end) {
          truncateFrom = Math.min(truncateFrom, op.from)
          runs = cutRuns(runs, op.from)
          counts.truncatedEntries += before.end - op.from
        }
        addRun(op.from, op.entries)
        break
      }
      case 'trim': {
        const before = bounds
        bounds = logBounds.afterTrim(before, op.upTo)
        counts.trimmedEntries += bounds.first - before.first
        break
      }
      case 'setCompactedIndex':
        bounds = logBounds.afterSetCompactedIndex(bounds, op.index)
        break
      case 'setMeta':
        setMeta(op.key, op.value)
        break
      case 'deleteMeta':
        setMeta(op.key, undefined)
        break
      default:
        op satisfies never
    }
  }
  return { bounds, meta: changedMeta ?? pending.meta, runs, truncateFrom, counts }
}

/** Returns `runs` without the entries at or above `end`. */
function cutRuns(runs: readonly EntryRun[], end: number): EntryRun[] {
  return runs
    .filter((run) => run.from < end)
    .map((run) => createRun(run.from, run.entries.slice(0, end - run.from)))
}

function createRun(from: number, entries: readonly Uint8Array[]): EntryRun {
  let bytes = 0
  for (const entry of entries) bytes += entry.length
  return { from, entries, bytes }
}
