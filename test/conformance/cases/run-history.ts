/** Runs a history-based case under a fault mode. */
import type { Action } from '../../core/oracle.ts'
import { choicesForAction } from '../../core/run.ts'
import type { FaultMode, Target, Trial } from '../../faults/index.ts'
import { histories } from './histories.ts'

/** @param at The index of the case in `histories[kind]`. */
export function runHistoryCase({ kind, adapterUrl }: Target, at: number, mode: FaultMode): Promise<Trial> {
  const url = new URL('./case-adapter.js', import.meta.url)
  url.searchParams.set('on', adapterUrl)
  const steps = (histories[kind]?.[at]?.steps ?? []).map((step) =>
    typeof step === 'string' ? choicesForAction(step as Action['kind']) : [...choicesForAction('call'), at],
  )
  return mode.replay({ kind, adapterUrl: url.href }, steps, [])
}
