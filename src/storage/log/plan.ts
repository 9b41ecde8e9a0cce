/**
 * Reduces a list of operations to their net effect. Planning is pure, so an invalid operation throws before
 * any state has changed.
 */

import type { EntryRun } from './backend.ts'
import type { LogBounds } from './bounds.ts'
import * as logBounds from './bounds.ts'
import type { PackedOp } from './packed-entries.ts'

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
export function planOps(pending: PendingChanges, ops: readonly PackedOp[]): Plan {
  let bounds = pending.bounds
  const runs: EntryRun[] = []
  let truncateFrom = Number.MAX_SAFE_INTEGER
  let changedMeta: Map<string, Uint8Array | undefined> | undefined
  const counts = { appendedEntries: 0, appendedBytes: 0, truncatedEntries: 0, trimmedEntries: 0 }
  for (const op of ops) {
    const before = bounds
    switch (op.kind) {
      case 'append':
      case 'replaceSuffix': {
        const { entries } = op
        const from = op.kind === 'append' ? logBounds.nextIndex(before) : op.from
        bounds = logBounds.afterReplaceSuffix(before, from, entries.length)
        if (from < before.end) {
          truncateFrom = Math.min(truncateFrom, from)
          cutRuns(runs, from)
          counts.truncatedEntries += before.end - from
        }
        if (entries.length > 0) runs.push({ from, entries })
        counts.appendedEntries += entries.length
        counts.appendedBytes += entries.bytes
        break
      }
      case 'trim':
        bounds = logBounds.afterTrim(before, op.upTo)
        counts.trimmedEntries += bounds.first - before.first
        break
      case 'setCompactedIndex':
        bounds = logBounds.afterSetCompactedIndex(before, op.index)
        break
      case 'setMeta':
      case 'deleteMeta':
        changedMeta ??= new Map(pending.meta)
        changedMeta.set(op.key, op.kind === 'setMeta' ? op.value : undefined)
        break
      default:
        op satisfies never
    }
  }
  return { bounds, meta: changedMeta ?? pending.meta, runs, truncateFrom, counts }
}

/** Removes the entries at or above `end` from `runs`, which ascend. */
function cutRuns(runs: EntryRun[], end: number): void {
  while (runs.length > 0 && (runs.at(-1) as EntryRun).from >= end) runs.pop()
  const last = runs.pop()
  if (last) runs.push({ from: last.from, entries: last.entries.prefix(end - last.from) })
}
