/**
 * Histories of Holdfast's own stores with a fault at a failpoint in any step. The `failpoints` mode injects one fault
 * into each history and goes through the steps in order, so a short run reaches only the first calls of one seed.
 *
 * Vitest also fails the run on an unhandled rejection, which would end a user's process.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { loadAdapter, loadSubject } from '../../dist/core/adapter.js'
import { drawSteps } from '../../dist/core/draw-steps.js'
import { listFaultChoices } from '../../dist/core/run.js'
import { formatStep } from '../../dist/core/trace-steps.js'
import { failpointsMode } from '../../dist/faults/in-process.js'
import { builtInAdapterUrls } from '../../dist/run/built-in-stores.js'

const length = 16

/** Prefers the early hits, because most calls have few. A step that lacks the hit runs without a fault. */
const fault = fc.oneof(...[3, 10, 30].map((hits) => fc.constantFrom(0, ...listFaultChoices(hits))))

const historiesOf = (subject) =>
  fc
    .tuple(fc.nat(), fc.array(fault, { minLength: length, maxLength: length }))
    .map(([seed, faults]) => drawSteps(subject, { seed, length }).map((step, at) => step.with(0, faults[at])))

/** A read of an acceptor fails between two messages of a new round. The model then sends another log for that round. */
const interruptedTransfer = [
  [0, 0, 0, 5, 3, 16, 0, 16, 0, 1, 4, 1],
  [54, 0, 0, 3, 1, 0, 0, 1, 0, 1],
  [0, 0, 0, 1, 2, 0, 0, 2, 4, 4, 0],
]

for (const adapterUrl of builtInAdapterUrls) {
  const { name, subjects } = await loadAdapter(adapterUrl)

  test.each(Object.keys(subjects))(`%s on ${name} matches its model`, async (kind) => {
    let injected = 0
    const property = fc.property(historiesOf(await loadSubject(kind, adapterUrl)), async (steps) => {
      const { violation, trace } = await failpointsMode.replay({ kind, adapterUrl }, steps, [])
      expect(violation, trace.map(formatStep).join('\n')).toBeUndefined()
      injected += trace.filter((step) => step.faults?.length > 0).length
    })
    await fc.assert(property, propertyParameters(30, kind === 'acceptor' ? [[interruptedTransfer]] : []))
    expect(injected).toBeGreaterThan(0)
  })
}
