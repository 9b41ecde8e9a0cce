/** Compares a store with its model under crashes, I/O errors, full disks and corruption. */
import fc from 'fast-check'
import { test } from 'vitest'
import { seeded, withoutFault } from '../../../conformance/src/core/draw.ts'
import { drawScript } from '../../../conformance/src/core/run.ts'
import type { AnySubject } from '../../../conformance/src/core/subject.ts'
import { runInProcess } from '../../../conformance/src/faults/in-process.ts'
import { runOnSimulatedDisk } from '../../../conformance/src/holdfast/simulated/simulated-run.ts'
import lmdbLog from '../../../conformance/src/holdfast/stores/lmdb-log.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'

/** Each step is drawn from its own seed and the model's state, so any subsequence is a valid history. */
const seed = fc.noShrink(fc.noBias(fc.nat()))
const history = fc.noBias(fc.array(seed, { maxLength: 80, size: 'max' }))

interface ModelTest {
  readonly name: string
  readonly subject: AnySubject | undefined
  /** The number of generated histories. Default: 10. */
  readonly histories?: number
  /** Shrunk histories that have found a bug: the seed of the run, and those of its steps. */
  readonly examples?: [number, number[]][]
  /** The counters of the coverage that may stay at 0. */
  readonly rare?: readonly string[]
}

export function testOnSimulatedDisk({ name, subject, histories = 10, examples, rare = [] }: ModelTest): void {
  test(`the ${name} matches its model on a simulated disk`, async () => {
    const totals = new Map<string, number>()
    const property = fc.asyncProperty(seed, history, async (runSeed, steps) => {
      const { violation, trace, coverage } = await runOnSimulatedDisk(
        subject as AnySubject,
        runSeed,
        steps.map(seeded),
      )
      if (violation !== undefined) throw new Error([violation.text, ...trace].join('\n'))
      for (const [counter, count] of Object.entries(coverage))
        totals.set(counter, (totals.get(counter) ?? 0) + count)
    })
    await assertReaching(property, propertyParameters(histories, examples), () =>
      [...totals].flatMap(([counter, count]) => (count > 0 || rare.includes(counter) ? [] : [counter])),
    )
  })
}

export function testOnLmdb(kind: keyof typeof lmdbLog.subjects): void {
  const subject = lmdbLog.subjects[kind] as AnySubject
  test(`LMDB matches the ${kind} model on real files`, async () => {
    const property = fc.asyncProperty(history, async (steps) => {
      const sources = steps.map((step) => withoutFault(seeded(step)))
      const { violation, trace } = await runInProcess(
        subject,
        drawScript(subject, (at) => sources[at]),
      )
      if (violation !== undefined) throw new Error([violation.text, ...trace].join('\n'))
    })
    await fc.assert(property, propertyParameters(10))
  })
}
