/**
 * Named cases: the rules of Holdfast's storage, each with an id that stays, shown by a short history or by a few lines of code. They are for
 * whoever writes a store for Holdfast's port, and say in reports what exactly it gets wrong.
 */
import type { Kind } from '../core/adapter.ts'
import { abandon } from '../faults/in-process.ts'
import type { Ending, Trial } from '../faults/index.ts'
import { Bench } from './bench.ts'
import { histories } from './histories.ts'
import { type OpenPort, ports } from './ports.ts'
import { type Rule, rules } from './rules.ts'
import { specialRules } from './special.ts'
import { stateMachineRules } from './state-machine-rules.ts'
import { tryHistory } from './try-history.ts'

export interface Case {
  readonly id: string
  readonly kind: Kind
  readonly rule: string
  /** Whether its storage dies: then it is worth trying in other endings too. */
  readonly hasCrash: boolean
  /** `adapterUrl`: of a store for Holdfast's port. Default ending: storage is given up in this process. */
  try(adapterUrl: string, ending?: Ending): Promise<Trial>
}

export const cases: readonly Case[] = [
  ...Object.entries(histories).flatMap(([name, ofKind]) =>
    ofKind.map(({ id, rule, steps }, at) => {
      const kind = name as Kind
      return {
        ...{ id, kind, rule, hasCrash: steps.includes('crash') },
        try: (adapterUrl: string, ending = abandon) => tryHistory({ kind, adapterUrl }, at, ending),
      }
    }),
  ),
  ...[...rules, ...specialRules, ...stateMachineRules].flatMap((rule) =>
    Object.entries(rule.ids).map(([kind, id]) => ({
      ...{ id, kind: kind as keyof typeof ports, rule: rule.rule, hasCrash: false },
      try: (adapterUrl: string) => tryRule(rule, kind as keyof typeof ports, adapterUrl),
    })),
  ),
].sort((a, b) => (a.id < b.id ? -1 : 1))

/** A line for each case. */
export const listCases = (): string => cases.map(({ id, rule }) => `${id.padEnd(18)} ${rule}`).join('\n')

/** Whether the module at `adapterUrl` is a store for Holdfast's port: only of those do cases say anything. */
export const hasPort = async (adapterUrl: string): Promise<boolean> =>
  typeof ((await import(adapterUrl)) as { readonly open?: unknown }).open === 'function'

async function tryRule(rule: Rule, kind: keyof typeof ports, adapterUrl: string): Promise<Trial> {
  const { open } = (await import(adapterUrl)) as { readonly open: OpenPort }
  const bench = new Bench(ports[kind], open)
  const trial = { steps: [], end: [], told: [], counts: {} }
  try {
    await rule.try(bench)
    return { ...trial, finding: undefined }
  } catch (error) {
    return { ...trial, finding: { rule: 'answer', text: (error as Error).message } }
  } finally {
    bench.end()
  }
}
