/**
 * Named cases specify the contracts of Holdfast's store interfaces. Each has a stable ID and is checked by a
 * short history or a function, so that a failure can name the exact rule that an implementation violates.
 */

import assert from 'node:assert/strict'
import type { Adapter, Kind } from '../../../src/core/adapter.ts'
import { replayScript } from '../../../src/core/run.ts'
import type { AnySubject } from '../../../src/core/subject.ts'
import { runInProcess } from '../../../src/faults/in-process.ts'
import type { OpenLog } from '../../../src/holdfast/subjects/log.ts'
import { paxosSubject } from '../../../src/holdfast/subjects/paxos.ts'
import { choicesForCase, type NamedCase, withCases } from './case.ts'
import { Fixture } from './fixture.ts'
import { histories } from './histories.ts'
import { logRules } from './log-rules.ts'
import { lenientPaxosCases } from './paxos.ts'
import { rules } from './rules.ts'
import { stateMachineRules } from './state-machine-rules.ts'
import { type OpenBackingStore, storeApis } from './store-apis.ts'

/** A module in `conformance/src/holdfast/stores`. */
interface Store {
  readonly default: Adapter
  readonly open: unknown
}

interface Case {
  readonly id: string
  readonly kind: string
  readonly rule: string
  /** Rejects if the store violates the rule. */
  run(store: Store): Promise<void>
}

const toCases = (
  kind: string,
  named: readonly NamedCase[],
  subjectOf: (store: Store) => AnySubject,
): Case[] =>
  named.map(({ id, rule }, at) => ({
    id,
    kind,
    rule,
    async run(store) {
      const subject = withCases(subjectOf(store), named)
      const { violation } = await runInProcess(subject, replayScript(subject, choicesForCase(named, at)))
      assert.equal(violation, undefined)
    },
  }))

const historyCases = [
  ...Object.entries(histories).flatMap(([kind, named]) =>
    toCases(kind, named, (store) => store.default.subjects[kind as Kind] as AnySubject),
  ),
  ...toCases('paxos', lenientPaxosCases, ({ open }) => paxosSubject(open as OpenLog, { strict: false })),
]

const ruleCases = [...rules, ...logRules, ...stateMachineRules].flatMap(({ ids, rule, run }) =>
  Object.entries(ids).map(
    ([kind, id]): Case => ({
      id,
      kind,
      rule,
      async run({ open }) {
        const fixture = new Fixture(storeApis[kind as keyof typeof storeApis], open as OpenBackingStore)
        try {
          await run(fixture)
        } finally {
          fixture.dispose()
        }
      },
    }),
  ),
)

export const cases: readonly Case[] = [...historyCases, ...ruleCases]
