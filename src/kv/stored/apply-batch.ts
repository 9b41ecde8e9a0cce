/** Prepares a batch for writing and builds its report. */

import type { StateBackend } from '../backend.ts'
import type { ApplyEntry } from '../core/check-batch.ts'
import { checkBatch } from '../core/check-batch.ts'
import { type ApplyResult, type BatchPlan, planBatch } from '../core/plan-batch.ts'
import { type AppliedState, type ExpiryEntry, keyToString } from '../core/values.ts'
import type { ApplyReport } from '../key-value-store.ts'
import type { StateMachineSettings } from './options.ts'

/** A batch that has been validated and planned but not yet written. */
interface PreparedBatch {
  /** Planned writes, or `undefined` if the batch has no new entries. */
  readonly plan: BatchPlan | undefined
  readonly collected: readonly ExpiryEntry[]
  readonly duplicateResults: readonly ApplyResult[]
}

/** Validates and plans a batch without modifying the state. See `KeyValueStore.applyBatch` for errors. */
export function prepareBatch(
  backend: StateBackend,
  entries: readonly ApplyEntry[],
  { settings, wantPrev }: { readonly settings: StateMachineSettings; readonly wantPrev: boolean },
): PreparedBatch {
  const { alreadyApplied, newEntries } = checkBatch(entries, backend.metadata.applied, settings)
  const duplicateResults = entries.slice(0, alreadyApplied).map(alreadyAppliedResult)
  if (newEntries.length === 0) return { plan: undefined, collected: [], duplicateResults }
  const plan = planBatch(backend, newEntries, { format: backend.format, wantPrev })
  return { plan, collected: findCollectable(backend, plan, settings.collectPerApply), duplicateResults }
}

export function buildApplyReport(
  { plan, duplicateResults }: PreparedBatch,
  applied: AppliedState,
): ApplyReport {
  const results = plan === undefined ? duplicateResults : [...duplicateResults, ...plan.results]
  return { results, applied, expired: plan?.expired ?? [] }
}

/**
 * Finds rows to garbage-collect: those that are expired after the batch and not modified by it. Examines at
 * most `limit` entries of the expiry index.
 */
function findCollectable(backend: StateBackend, plan: BatchPlan, limit: number): ExpiryEntry[] {
  if (limit === 0) return []
  const expiries = backend.expiries({ from: 0, to: plan.after.applied.clock + 1 }, limit)
  return expiries.filter(({ key }) => !plan.rows.has(keyToString(key)))
}

function alreadyAppliedResult({ index, term }: ApplyEntry): ApplyResult {
  return { index, term, ok: false, code: 'ALREADY_APPLIED', changed: false }
}
