/** Compares a store with its model under crashes, I/O errors, full disks and corruption. */

import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { recorded, type Source, seeded } from '../../../conformance/src/core/draw.ts'
import type { Action } from '../../../conformance/src/core/oracle.ts'
import { choicesForAction, drawScript } from '../../../conformance/src/core/run.ts'
import type { AnySubject } from '../../../conformance/src/core/subject.ts'
import { formatStep } from '../../../conformance/src/core/trace-steps.ts'
import { runInProcess } from '../../../conformance/src/faults/in-process.ts'
import {
  replayOnSimulatedDisk,
  runOnSimulatedDisk,
  type SimulationResult,
  type StoredHistory,
} from '../../../conformance/src/holdfast/simulated/simulated-run.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'

/** Each step is drawn from its own seed and the model's state, so any subsequence is a valid history. */
const seed = fc.noShrink(fc.noBias(fc.nat()))
const history = fc.noBias(fc.array(seed, { maxLength: 80, size: 'max' }))

interface ModelTest {
  readonly name: string
  readonly subject: AnySubject | undefined
  /** The number of generated histories. Default: 10. */
  readonly histories?: number
  /** Shrunk histories that have found a bug, by what they show. */
  readonly stored?: Readonly<Record<string, StoredHistory>>
  /** The counters of the coverage that may stay at 0. */
  readonly rare?: readonly string[]
}

export function testOnSimulatedDisk({
  name,
  subject,
  histories = 10,
  stored = {},
  rare = [],
}: ModelTest): void {
  test.for(Object.entries(stored))(`the ${name} matches its model when %s`, async ([, history]) => {
    const property = fc.property(seed, async (runSeed) => {
      assertNoViolation(await replayOnSimulatedDisk(subject as AnySubject, runSeed, history))
    })
    await fc.assert(property, propertyParameters(2))
  })

  test(`the ${name} matches its model on a simulated disk`, async () => {
    const totals = new Map<string, number>()
    const property = fc.property(seed, history, async (runSeed, steps) => {
      const result = await runOnSimulatedDisk(subject as AnySubject, runSeed, steps.map(seeded))
      assertNoViolation(result)
      for (const [counter, count] of Object.entries(result.coverage))
        totals.set(counter, (totals.get(counter) ?? 0) + count)
    })
    await assertReaching(property, propertyParameters(histories), () =>
      [...totals].flatMap(([counter, count]) => (count > 0 || rare.includes(counter) ? [] : [counter])),
    )
  })
}

/** A step with a fault at one of its first failpoint hits, or without one. See `core/run.ts`. */
const faultyStep = fc.record({
  fault: fc.oneof({ arbitrary: fc.constant(0), weight: 2 }, { arbitrary: fc.nat(12), weight: 1 }),
  seed,
})

/**
 * Runs on real files, as LMDB must, and injects faults at failpoints. The caller swallows each rejection and carries
 * on. Each history ends with a close that meets a fault.
 */
export function testOnRealFiles(
  name: string,
  subject: AnySubject | undefined,
  stored: Readonly<Record<string, readonly Action[]>> = {},
): void {
  test.for(Object.entries(stored))(`the ${name} matches its model when %s`, async ([, actions]) => {
    assert(subject)
    const property = fc.property(fc.constant(actions), async () => {
      const result = await runInProcess(subject, (_, at) => actions[at])
      assertNoViolation(result)
    })
    await fc.assert(property, { numRuns: 1 })
  })

  test(`the ${name} matches its model on real files`, async () => {
    assert(subject)
    const steps = fc.noBias(fc.array(faultyStep, { maxLength: 80, size: 'max' }))
    const property = fc.property(
      steps,
      fc.noBias(fc.integer({ min: 1, max: 9 })),
      async (calls, lastFault) => {
        const sources = [
          ...calls.map(({ fault, seed }) => startingWith(fault, seeded(seed))),
          recorded(choicesForAction('reopen').with(0, lastFault)),
        ]
        const script = drawScript(subject, (at) => sources[at])
        assertNoViolation(await runInProcess(subject, script))
      },
    )
    await fc.assert(property, propertyParameters(10))
  })
}

function assertNoViolation({ violation, trace }: Pick<SimulationResult, 'violation' | 'trace'>): void {
  if (violation !== undefined) throw new Error([violation.text, ...trace.map(formatStep)].join('\n'))
}

function startingWith(first: number, rest: Source): Source {
  const choices = [first]
  return (bound) => choices.pop() ?? rest(bound)
}
