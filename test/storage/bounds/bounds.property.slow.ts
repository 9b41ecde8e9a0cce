/**
 * The bounds that the docs state, under loads of many shapes. Everything is counted, and nothing is timed.
 *
 * | Page | Bound | Reading, or test |
 * | --- | --- | --- |
 * | `log.md` | Segments grow to 4 MiB, or further for large commits | segment size |
 * | `log.md` | A busy journal needs up to 10 descriptors, also if it never yields | descriptors |
 * | `log.md` | An asynchronous write leaves the event loop running | blocking calls |
 * | `log.md` | A trim makes room on a full disk, and 256 KiB can be replaced | `model/journal.model.ts` |
 * | `log.md` | The durable end is noted after 500 ms | `journal/durable-end.test.ts` |
 * | `shared-journal.md` | Three times the peak of the live entries, plus nine segments | size on disk |
 * | `shared-journal.md` | A segment has 4 MiB, or up to 7 KiB for each log | segment size |
 * | `design.md` | A step of a rewrite makes up to 64 reads | blocking calls |
 * | `shared-journal.md` | 40 bytes of memory for each live record | heap, buffers |
 * | `shared-journal.md` | One flush serves all logs | unreported commits |
 * | `appendix/limits.md` | On a full disk, a segment is rewritten if an eighth is trimmed | the last test here |
 * | `shared-journal.md` | 10,000 logs | `large/shared-journal.full.ts` |
 * | `lmdb.md` | Three times the peak of the data, plus 128 MiB | size on disk, used pages |
 * | `lmdb.md` | Each transaction frees only a few pages | blocking calls |
 * | `lmdb.md` | Votes and trims work on a full disk | `large/large.slow.ts`, `log/full-disk.slow.ts` |
 * | `lmdb.md` | 1,024 open logs | `lmdb/many-logs.slow.ts` |
 *
 * The other numbers on those pages are limits on arguments, or measured times.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  type LogStore,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
  WriteFailedError,
} from '../../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { prepareProgram } from '../../support/program.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { removeDirectory, temporaryDirectory } from '../../support/temporary-directory.ts'
import type { Habit, Reading, Shape } from './shape.ts'

/** A log writes up to `maxTurnBytes` in a turn. */
const habit = (maxTurnBytes: number): fc.Arbitrary<Habit> =>
  fc
    .record({
      commitsPerTurn: fc.constantFrom(1, 1, 30),
      entriesPerCommit: fc.constantFrom(1, 1, 1, 10, 0),
      entryBytes: fc.constantFrom(32, 128, 3000, 65_536),
      trims: fc.constantFrom('commit', 'commit', 'round', 'round', 'never'),
      keptEntries: fc.constantFrom(0, 5, 5, 300),
      valueBytes: fc.constantFrom(10, 10, 4000, 6000, 30_000),
    })
    .filter(
      (drawn) =>
        drawn.commitsPerTurn * Math.max(1, drawn.entriesPerCommit) * drawn.entryBytes <= maxTurnBytes,
    )

const logCounts = { journal: [2, 10], shared: [20, 200, 200, 1200], lmdb: [20, 200, 200] }

const shapeFor = (backend: Shape['backend']): fc.Arbitrary<Shape> =>
  fc.constantFrom(...logCounts[backend]).chain((logs) =>
    fc.record({
      backend: fc.constant(backend),
      logs: fc.constant(logs),
      most: habit(2 ** 23 / logs),
      few: habit(2 ** 23 / Math.ceil(logs / 20)),
      flusher: fc.constantFrom('each', 'one'),
      calls: fc.constantFrom('asynchronous', 'asynchronous', 'blocking', 'overtaking'),
      joining: fc.constantFrom(0, Math.ceil(logs / 10)),
      leaving: fc.constantFrom(0, Math.ceil(logs / 10)),
    }),
  )

const small: Habit = {
  commitsPerTurn: 1,
  entriesPerCommit: 1,
  entryBytes: 128,
  trims: 'commit',
  keptEntries: 5,
  valueBytes: 10,
}
const bulky: Habit = { ...small, commitsPerTurn: 30, entryBytes: 65_536 }
const steady = {
  logs: 200,
  few: small,
  flusher: 'one',
  calls: 'asynchronous',
  joining: 0,
  leaving: 0,
} as const

/** The shapes that once broke a bound. */
const regressions: readonly Shape[] = [
  // Snapshots enlarged the segments, and a rewrite read each record by itself.
  {
    ...steady,
    backend: 'shared',
    most: { ...small, trims: 'round', valueBytes: 30_000 },
    few: { ...small, trims: 'never' },
    joining: 20,
  },
  // Trimmed records stayed on the heap.
  {
    ...steady,
    backend: 'shared',
    logs: 20,
    most: { ...small, commitsPerTurn: 30, entryBytes: 32 },
    few: { ...small, entryBytes: 65_536, trims: 'never' },
    flusher: 'each',
  },
  // Votes leave the live entries so far apart that each needs a read. The docs promised one or two in a step.
  {
    ...steady,
    backend: 'shared',
    logs: 20,
    most: { ...small, entriesPerCommit: 0, entryBytes: 3000, keptEntries: 0 },
    few: { ...small, entryBytes: 32, trims: 'never' },
    flusher: 'each',
  },
  // Each recycled segment kept a descriptor until the event loop turned.
  { ...steady, backend: 'journal', logs: 1, most: small, few: bulky, calls: 'blocking' },
  // Nothing was closed or freed while a write was in flight.
  { ...steady, backend: 'shared', logs: 2, most: small, few: bulky, calls: 'overtaking' },
  // The collector served only the first logs.
  { ...steady, backend: 'lmdb', most: { ...small, entryBytes: 3000 } },
]

test.each([
  ['journal', 1],
  ['shared', 2],
  ['lmdb', 1],
] as const)('the %s backend keeps its bounds under any load', async (backend, runs) => {
  const worker = await prepareProgram(['test/storage/bounds/worker.ts'])
  const property = fc.property(fc.noBias(shapeFor(backend)), async (shape) => {
    const directory = temporaryDirectory()
    const child = worker.spawn([directory, JSON.stringify(shape)])
    const [output, errors, [code]] = await Promise.all([
      text(child.stdout as Readable),
      text(child.stderr as Readable),
      once(child, 'exit'),
    ])
    removeDirectory(directory)
    expect(code, errors).toBe(0)
    const readings: Reading[] = output
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    expect(readings.filter(({ found, limit }) => !(found <= limit))).toEqual([])
  })
  const examples = regressions.filter((shape) => shape.backend === backend).map((shape): [Shape] => [shape])
  await fc.assert(property, propertyParameters(runs, examples))
})

/** Appends to the logs in turn until the disk is full, and returns the number of commits. */
function fill(logs: readonly LogStore[], entries: readonly Uint8Array[]): number {
  for (let commits = 0; ; commits++)
    try {
      logs[commits % logs.length]?.stage([{ kind: 'append', entries }])
    } catch (error) {
      if (error instanceof WriteFailedError && error.reason === 'no_space' && !error.inDoubt) return commits
      throw error
    }
}

test('a shared journal on a full disk gets back most of the space of the logs that leave or trim', async () => {
  const shape = fc.record({
    // From the thirtieth log on, the segments grow.
    count: fc.constantFrom(20, 40, 60, 80),
    entryBytes: fc.constantFrom(200, 1000),
    entriesPerCommit: fc.constantFrom(1, 3),
    oneIn: fc.constantFrom(2, 4, 5),
    how: fc.constantFrom('remove', 'trim'),
  })
  const property = fc.property(fc.noBias(shape), ({ count, entryBytes, entriesPerCommit, oneIn, how }) => {
    const fileSystem = new SimulatedDisk({ capacityBytes: 6 * 2 ** 20 })
    using journal = SharedJournal.open('/journal', { fileSystem, create: true, segmentBytes: 2 ** 17 })
    const logs = Array.from({ length: count }, (_, at) => openSharedLog(journal, `${at}`, { create: true }))
    const entries = Array(entriesPerCommit).fill(Buffer.alloc(entryBytes))
    const freed = fill(logs, entries) / oneIn
    for (const [at, log] of logs.entries()) {
      if (at % oneIn !== 0) continue
      if (how === 'trim') log.defer([{ kind: 'trim', upTo: log.nextIndex }])
      log.close()
      if (how === 'remove') removeSharedLog(journal, `${at}`)
    }
    const accepted = fill(
      logs.filter((_, at) => at % oneIn !== 0),
      entries,
    )
    assert(accepted >= freed / 2, `${freed} commits were freed, but only ${accepted} fit`)
  })
  await fc.assert(property, propertyParameters(8))
})
