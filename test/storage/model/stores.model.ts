/** Compares each store with its model under crashes, I/O errors, full disks and corruption. */
import fc from 'fast-check'
import { test } from 'vitest'
import { seeded, withoutFault } from '../../../conformance/src/core/draw.ts'
import { drawScript } from '../../../conformance/src/core/run.ts'
import type { AnySubject } from '../../../conformance/src/core/subject.ts'
import { runInProcess } from '../../../conformance/src/faults/in-process.ts'
import { runOnSimulatedDisk } from '../../../conformance/src/holdfast/simulated/simulated-run.ts'
import fileStateMachine from '../../../conformance/src/holdfast/stores/file-state-machine.ts'
import lmdbLog from '../../../conformance/src/holdfast/stores/lmdb-log.ts'
import log from '../../../conformance/src/holdfast/stores/log.ts'
import sharedLog from '../../../conformance/src/holdfast/stores/shared-log.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { snapshotSubject } from './snapshot-subject.ts'

/** Each step is drawn from its own seed and the model's state, so any subsequence is a valid history. */
const seed = fc.noShrink(fc.noBias(fc.nat()))
const history = fc.noBias(fc.array(seed, { maxLength: 80, size: 'max' }))

test.each(
  [
    {
      name: 'log',
      subject: log.subjects.log,
      examples: [
        // Finds 'values deleted before the tail is durable'.
        [2129661434, [565056079, 1643524873, 972843356, 1185719806]],
      ] satisfies [number, number[]][],
    },
    {
      name: 'Raft storage',
      subject: log.subjects.raft,
      examples: [
        // Finds 'purged prefix not skipped'.
        [206370658, [1779993935, 4034369, 1269797362]],
      ] satisfies [number, number[]][],
    },
    {
      name: 'Paxos storage',
      subject: log.subjects.paxos,
      examples: [
        // Finds 'decided stop sign replaced'.
        [124093404, [570526648, 691238553, 731899661, 2019184497]],
        // Finds 'older Paxos snapshot accepted'.
        [547575697, [175074525, 80167039]],
      ] satisfies [number, number[]][],
    },
    {
      name: 'shared log',
      subject: sharedLog.subjects.log,
      examples: [
        // A poisoned journal kept its lock while it only waited for a descriptor.
        [1887492382, [1279055277, 228936643, 1806214473, 1684071924, 564846580]],
      ] satisfies [number, number[]][],
    },
    { name: 'shared Raft storage', subject: sharedLog.subjects.raft },
    { name: 'shared Paxos storage', subject: sharedLog.subjects.paxos },
    {
      name: 'snapshot store',
      subject: snapshotSubject,
      examples: [
        // On Windows, `retain` has nothing to remove, but the directory of a snapshot that was being read remains.
        [2025911272, [1148220603, 780922740, 959999819, 1737640413, 1073387087]],
      ] satisfies [number, number[]][],
      rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
    },
    {
      name: 'file state machine',
      subject: fileStateMachine.subjects['state-machine'],
      rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
    },
  ].map((row) => [row.name, row] as const),
)('the %s matches its model on a simulated disk', async (_, { subject, examples, rare = [] }) => {
  const totals = new Map<string, number>()
  const property = fc.asyncProperty(seed, history, async (runSeed, steps) => {
    const { violation, trace, coverage } = await runOnSimulatedDisk(
      subject as AnySubject,
      runSeed,
      steps.map(seeded),
    )
    if (violation !== undefined) throw new Error([violation.text, ...trace].join('\n'))
    for (const [name, count] of Object.entries(coverage)) totals.set(name, (totals.get(name) ?? 0) + count)
  })
  await assertReaching(property, propertyParameters(10, examples), () =>
    [...totals].flatMap(([name, count]) => (count > 0 || rare.includes(name) ? [] : [name])),
  )
})

test.each(Object.entries(lmdbLog.subjects))('LMDB matches the %s model on real files', async (_, subject) => {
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
