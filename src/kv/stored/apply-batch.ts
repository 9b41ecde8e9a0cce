/** One batch from its checks to its report. */

import type { StateBackend } from '../backend.ts'
import type { ApplyEntry } from '../core/check-batch.ts'
import { checkBatch } from '../core/check-batch.ts'
import { type ApplyResult, type BatchPlan, planBatch } from '../core/plan-batch.ts'
import { type AppliedState, type Lease, textOfKey } from '../core/values.ts'
import type { ApplyReport } from '../state-machine.ts'
import type { StateMachineSettings } from './options.ts'

/** A batch that was checked and planned; nothing of it is written. */
export interface PreparedBatch {
  /** `undefined`: there is nothing to be written. */
  readonly plan: BatchPlan | undefined
  readonly collected: readonly Lease[]
  readonly known: readonly ApplyResult[]
}

/** @throws as `StateMachine.applyBatch`; nothing was changed */
export function prepareBatch(
  backend: StateBackend,
  entries: readonly ApplyEntry[],
  { settings, wantPrev }: { readonly settings: StateMachineSettings; readonly wantPrev: boolean },
): PreparedBatch {
  const { alreadyApplied, fresh } = checkBatch(entries, backend.head.applied, settings)
  const known = entries.slice(0, alreadyApplied).map(alreadyAppliedResult)
  if (fresh.length === 0) return { plan: undefined, collected: [], known }
  const plan = planBatch(backend, fresh, { format: backend.format, wantPrev })
  return { plan, collected: collectable(backend, plan, settings.collectPerApply), known }
}

export function reportOf({ plan, known }: PreparedBatch, applied: AppliedState): ApplyReport {
  const results = plan === undefined ? known : [...known, ...plan.results]
  return { results, applied, expired: plan?.expired ?? [] }
}

/** Stored rows, of those that the batch leaves alone, that have expired when it is applied. At most `limit` are looked at. */
function collectable(backend: StateBackend, plan: BatchPlan, limit: number): Lease[] {
  if (limit === 0) return []
  const leases = backend.leases({ from: 0, to: plan.after.applied.clock + 1 }, limit)
  return leases.filter(({ key }) => !plan.rows.has(textOfKey(key)))
}

function alreadyAppliedResult({ index, term }: ApplyEntry): ApplyResult {
  return { index, term, ok: false, code: 'ALREADY_APPLIED', changed: false }
}
