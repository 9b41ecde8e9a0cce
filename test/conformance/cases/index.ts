/**
 * Named cases specify the contracts of Holdfast's store interfaces. Each has a stable ID and is checked by a
 * short history or a function, so that a report can name the exact rule that an implementation violates.
 */
import type { Kind } from '../../core/adapter.ts'
import { inProcessMode } from '../../faults/in-process.ts'
import type { FaultMode, Trial } from '../../faults/index.ts'
import { Fixture } from './fixture.ts'
import { histories } from './histories.ts'
import { logRules } from './log-rules.ts'
import { type Rule, rules } from './rules.ts'
import { runHistoryCase } from './run-history.ts'
import { stateMachineRules } from './state-machine-rules.ts'
import { type OpenBackingStore, storeApis } from './store-apis.ts'

export interface Case {
  readonly id: string
  readonly kind: Kind
  readonly rule: string
  /** Whether the history contains a crash, which makes it worth running in other fault modes too. */
  readonly hasCrash: boolean
  /** Runs the case against an adapter that passes {@link supportsCases}. The default mode is `in-process`. */
  run(adapterUrl: string, mode?: FaultMode): Promise<Trial>
}

export const cases: readonly Case[] = [
  ...Object.entries(histories).flatMap(([name, ofKind]) =>
    ofKind.map(({ id, rule, steps }, at) => {
      const kind = name as Kind
      return {
        id,
        kind,
        rule,
        hasCrash: steps.includes('crash'),
        run: (adapterUrl: string, mode = inProcessMode) => runHistoryCase({ kind, adapterUrl }, at, mode),
      }
    }),
  ),
  ...[...rules, ...logRules, ...stateMachineRules].flatMap((rule) =>
    Object.entries(rule.ids).map(([kind, id]) => ({
      id,
      kind: kind as keyof typeof storeApis,
      rule: rule.rule,
      hasCrash: false,
      run: (adapterUrl: string) => runRule(rule, kind as keyof typeof storeApis, adapterUrl),
    })),
  ),
].sort((a, b) => (a.id < b.id ? -1 : 1))

/** Formats each case's ID and rule on one line. */
export const listCases = (): string => cases.map(({ id, rule }) => `${id.padEnd(18)} ${rule}`).join('\n')

/** Checks whether the adapter module exports the `open` function that named cases require. */
export const supportsCases = async (adapterUrl: string): Promise<boolean> =>
  typeof ((await import(adapterUrl)) as { readonly open?: unknown }).open === 'function'

async function runRule(rule: Rule, kind: keyof typeof storeApis, adapterUrl: string): Promise<Trial> {
  const { open } = (await import(adapterUrl)) as { readonly open: OpenBackingStore }
  const fixture = new Fixture(storeApis[kind], open)
  const trial = { steps: [], faultParams: [], trace: [], counts: {} }
  try {
    await rule.run(fixture)
    return { ...trial, violation: undefined }
  } catch (error) {
    return { ...trial, violation: { rule: 'wrong-result', text: (error as Error).message } }
  } finally {
    fixture.dispose()
  }
}
