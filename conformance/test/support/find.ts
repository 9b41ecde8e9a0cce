/** Runs one fault mode with a fixed seed and no shrinking. */
import type { Kind } from '../../dist/core/adapter.js'
import { asTestOf } from '../../dist/recording/storage-process.js'
import type { RecorderName } from '../../dist/recording/target.js'
import { findFaultMode } from '../../dist/run/plan.js'

export const recorders = ['node', 'strace'] as const

/** Returns the first violation, or `undefined` if the mode finishes its work without one. */
export async function find(
  mode: string,
  kind: string,
  adapterUrl: string,
  recorder: RecorderName,
  effort = 1,
) {
  const target = { kind: kind as Kind, adapterUrl, recorder }
  return await asTestOf(target, async () => {
    for await (const { violation } of findFaultMode(mode).trials(target, 1, effort))
      if (violation !== undefined) return violation
    return undefined
  })
}
