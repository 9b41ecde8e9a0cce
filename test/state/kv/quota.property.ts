/** Compares quota decisions with the model, in states that hold many expired rows. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { applyModelEntries } from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import {
  applyEntry,
  emptyModelView,
  type ModelCommand,
  type ModelEntry,
} from '../../../conformance/src/holdfast/subjects/state-machine-model.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { backends, startStore } from './adapters.ts'
import { assertState } from './expectations.ts'

const key = fc.nat(59).map(String)
const value = fc.nat(9).map((length) => 'x'.repeat(length))
const ttlMs = fc.integer({ min: 1, max: 30 })
const command: fc.Arbitrary<ModelCommand> = fc.oneof(
  { weight: 20, arbitrary: fc.record({ kind: fc.constant('put' as const), key, value, ttlMs }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('put' as const), key, value }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('touch' as const), key, ttlMs }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('delete' as const), key }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('quota' as const), quotaBytes: fc.nat(120) }) },
)
const batch = fc.record({
  steps: fc.array(fc.record({ command, elapsedMs: fc.nat(3) }), { minLength: 1, maxLength: 40, size: 'max' }),
  collected: fc.constantFrom(0, 0, 0, 3),
})

test.each(backends)(
  '$name judges by the visible size, regardless of batches and garbage collection',
  async (adapter) => {
    const machine = await startStore(adapter, { collectPerApply: 0 })
    const unreached = new Set(['a refusal among many expired rows'])
    let view = emptyModelView
    const property = fc.property(batch, async ({ steps, collected }) => {
      const entries: ModelEntry[] = []
      const codes: string[] = []
      for (const { command, elapsedMs } of steps) {
        const entry = { index: view.index + 1, term: 1, time: view.clock + elapsedMs, command }
        const step = applyEntry(view, entry)
        entries.push(entry)
        codes.push(step.result.code)
        view = step.view
      }
      if (codes.includes('QUOTA_EXCEEDED') && machine.expiries.expired(33).length === 33) unreached.clear()
      expect((await applyModelEntries(machine, entries)).map(({ code }) => code)).toEqual(codes)
      assertState(machine, view)
      if (collected > 0) await machine.collectExpired(collected)
    })
    await assertReaching(property, { ...propertyParameters(30), endOnFailure: true }, () => [...unreached])
  },
)
