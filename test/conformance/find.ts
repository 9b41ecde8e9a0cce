/** Runs one fault mode with a fixed seed and no shrinking. */
import type { Kind } from '../../conformance/dist/core/adapter.js'
import { findFaultMode } from '../../conformance/dist/run/plan.js'

/** Returns the first violation, or `undefined` if the mode finishes its work without one. */
export async function find(mode: string, kind: string, adapterUrl: string, effort = 1) {
  for await (const { violation } of findFaultMode(mode).trials({ kind: kind as Kind, adapterUrl }, 1, effort))
    if (violation !== undefined) return violation
  return undefined
}
