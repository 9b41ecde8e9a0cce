/** Lets storage live through a case, in any of the endings. */
import type { Move } from '../core/judge.ts'
import { numbersOf } from '../core/life.ts'
import type { Ending, Target, Trial } from '../faults/index.ts'
import { histories } from './histories.ts'

/** `at`: the position of the case among those of its kind. */
export function tryHistory({ kind, adapterUrl }: Target, at: number, ending: Ending): Promise<Trial> {
  const url = new URL('./case-adapter.js', import.meta.url)
  url.searchParams.set('on', adapterUrl)
  const steps = (histories[kind]?.[at]?.steps ?? []).map((step) =>
    typeof step === 'string' ? numbersOf(step as Move['kind']) : [...numbersOf('call'), at],
  )
  return ending.again({ kind, adapterUrl: url.href }, steps, [])
}
