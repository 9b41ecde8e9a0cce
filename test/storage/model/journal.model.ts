/** Properties of the journal that need longer or denser histories than the general models produce. */

import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Draw, seeded } from '../../../conformance/src/core/draw.ts'
import { type LogOp, type LogStore, openLog, WriteFailedError } from '../../../src/api/holdfast.ts'
import { Path } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import {
  type JournalRecord,
  listSegments,
  recordHeaderBytes,
  salvageJournal,
  segmentName,
} from '../../../src/storage/journal/index.ts'
import { loadSegment } from '../../../src/storage/journal/read-segment.ts'
import { openCorruptLog } from '../../../src/storage/log/index.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { tamperWithSeals } from '../../support/seals.ts'
import { thrownBy } from '../../support/thrown-by.ts'
import { readIfIntact, setMeta, steps, textOf } from './journal-fixtures.ts'

const append = (bytes: number): LogOp => ({ kind: 'append', entries: [Buffer.alloc(bytes, 1)] })
/** Until its first write, a recycled file has the header of its earlier segment. */
const hasRecycledFile = (directory: Path): boolean =>
  listSegments(directory).some(
    (sequence) => (loadSegment(directory, 'log', sequence).header?.sequence ?? sequence) < sequence,
  )
const segmentSize = fc.constantFrom(4096, 16_384, 65_536)

test('a read returns the latest write as a copy, regardless of earlier reads', async () => {
  const step = fc.record({
    kind: fc.constantFrom(
      'append',
      'append',
      'truncate',
      'replace',
      'trim',
      'seek',
      'readOn',
      'readOn',
      'idle',
    ),
    count: fc.integer({ min: 1, max: 3 }),
  })
  const property = fc.property(
    segmentSize,
    fc.constantFrom(8, 600, 9000),
    steps(step, 200),
    (segmentBytes, bytes, history) => {
      const disk = new SimulatedDisk()
      using log = openLog('/log', { fileSystem: disk, segmentBytes, create: true })
      const model: string[] = []
      const returned: { values: Uint8Array[]; expected: string[] }[] = []
      let position = 0
      for (const [at, { kind, count }] of history.entries()) {
        const back = Math.max(log.firstIndex, model.length - count)
        if (kind === 'trim') log.writeSync([{ kind, upTo: Math.min(back, log.firstIndex + 1) }])
        else if (kind === 'idle') disk.advanceTime(5000)
        else if (kind === 'seek' || kind === 'readOn') {
          if (kind === 'seek' || position < log.firstIndex || position > model.length) position = back
          const expected = model.slice(position, position + count)
          const values = log.read(position, position + expected.length)
          expect(values.map((value) => textOf([value]))).toEqual(expected)
          if (at % 2 === 0) returned.push({ values, expected })
          else for (const value of values) value.fill(0xff)
          position += expected.length
        } else {
          const from = kind === 'append' ? model.length : back
          const added = Array.from(
            { length: kind === 'truncate' ? 0 : count },
            (_, entry) => `${at}.${entry}`,
          )
          log.writeSync([
            { kind: 'replaceSuffix', from, entries: added.map((text) => Buffer.from(text.padEnd(bytes))) },
          ])
          model.splice(from, model.length, ...added)
        }
      }
      const all = log.read(log.firstIndex, model.length)
      returned.push({ values: all, expected: model.slice(log.firstIndex) })
      log.get(log.firstIndex)
      for (const { values, expected } of returned)
        expect(values.map((value) => textOf([value]))).toEqual(expected)
      // After a restart or a salvage, no index is in memory. Reading backwards makes each read a search.
      const restarted = disk.kill()
      tamperWithSeals(new Path('/log', restarted), 'log', new Draw(seeded(history.length)))
      using reopened = openLog('/log', { fileSystem: restarted, segmentBytes })
      using salvaged = openCorruptLog(new Path('/log', disk.kill())).view
      for (const cold of [reopened, salvaged])
        for (let index = model.length - 1; index >= log.firstIndex; index--)
          expect(String(Buffer.concat(cold.read(index, index + 1))).trim()).toBe(model[index])
    },
  )
  await fc.assert(property, propertyParameters(10))
})

test('salvage applies exactly the whole commits that are intact and not part of a torn tail', async () => {
  const commit = fc.record({
    removed: fc.constantFrom(0, 0, 0, 1, 3, 'as many as added' as const, 'as many as added' as const),
    // Two large entries do not fit into one record.
    sizes: fc.array(fc.constantFrom(20, 33_000, 33_000), { maxLength: 3 }),
    hasVote: fc.boolean(),
  })
  const batches = fc.array(fc.array(commit, { minLength: 1, maxLength: 3 }), { minLength: 1, maxLength: 6 })
  const segmentBytes = fc.constantFrom(256 * 1024, 1024 * 1024)
  const property = fc.property(fc.nat(), segmentBytes, batches, async (seed, segmentBytes, batches) => {
    const running = new SimulatedDisk()
    using log = openLog('/log', { fileSystem: running, segmentBytes, create: true })
    const history: { batch: number; from: number; texts: string[]; vote: string | undefined }[] = []
    for (const [batch, commits] of batches.entries()) {
      const writes = commits.map(({ removed, sizes, hasVote }) => {
        const from = Math.max(0, log.nextIndex - (removed === 'as many as added' ? sizes.length : removed))
        const texts = sizes.map((_, entry) => `<${history.length}.${entry}>`)
        const vote = hasVote || sizes.length === 0 ? `vote ${history.length}` : undefined
        history.push({ batch, from, texts, vote })
        const entries = texts.map((text, entry) => Buffer.from(text.padEnd(sizes[entry] as number)))
        const ops: LogOp[] = [{ kind: 'replaceSuffix', from, entries }]
        if (vote !== undefined) ops.push({ kind: 'setMeta', key: 'vote', value: Buffer.from(vote) })
        return log.write(ops)
      })
      await Promise.all(writes)
    }

    // In the last batch, a flipped bit is indistinguishable from a torn write.
    const disk = running.kill()
    const directory = new Path('/log', disk)
    const segments = [...salvageJournal(directory, { log: 'log', kind: 'log' })]
    const random = seeded(seed)
    const damaged = new Map<JournalRecord, 'header' | 'body'>()
    for (const { sequence, commits } of segments) {
      for (const record of commits.flatMap(({ records }) => records)) {
        if (random(5) > 0) continue
        const part = random(2) === 0 ? 'header' : 'body'
        const at =
          part === 'header' ? random(recordHeaderBytes) : recordHeaderBytes + random(record.body.length)
        disk.flipBit(`/log/${segmentName(sequence)}`, record.offset + at, random(8))
        damaged.set(record, part)
      }
    }

    // The tail's summary stands for the commits of earlier segments.
    const tail = segments.at(-1)?.commits ?? []
    const recordsOf = (at: number) => tail[at - history.length + tail.length]?.records ?? []
    const lastProvingBatch = history.findLast((_, at) =>
      recordsOf(at).some((record) => damaged.get(record) !== 'header'),
    )?.batch
    // A replaced entry may also be lost because its segment was deleted.
    const intact = segments
      .flatMap(({ commits }) => commits.flatMap(({ records }) => records))
      .filter((record) => !damaged.has(record))
    const isReadable = (text: string) => intact.some(({ body }) => body.includes(text))
    const expected = { entries: [] as (string | undefined)[], vote: '', hasLostCommits: false }
    for (const [at, { batch, from, texts, vote }] of history.entries()) {
      if (recordsOf(at).some((record) => damaged.has(record))) {
        if (batch >= (lastProvingBatch ?? 0)) break
        expected.hasLostCommits = true
        continue
      }
      expected.entries = Array.from({ length: from }, (_, index) => expected.entries[index])
      expected.entries.push(...texts.map((text) => (isReadable(text) ? text : undefined)))
      expected.vote = vote ?? expected.vote
    }
    const { view, lostCommits } = openCorruptLog(directory)
    // Reading backwards makes each read a search.
    const backwards = Array.from({ length: view.nextIndex }, (_, at) =>
      readIfIntact(view, view.nextIndex - 1 - at),
    )
    expect({
      entries: backwards.reverse(),
      vote: textOf([view.getMeta('vote') ?? new Uint8Array()]),
      hasLostCommits: lostCommits.length > 0,
    }).toEqual(expected)
  })
  const adds = (...sizes: (20 | 33_000)[]) => ({ removed: 0 as const, sizes, hasVote: false })
  await fc.assert(
    property,
    propertyParameters(10, [
      // Finds 'salvage applies the rest of a commit'.
      [
        0,
        262144,
        [
          [adds(33_000, 33_000), adds()],
          [adds(), adds(), adds(33_000, 33_000)],
          [adds(), adds()],
          [adds(33_000, 33_000, 33_000), adds()],
          [adds()],
        ],
      ],
      // Finds 'salvage keeps a torn tail'.
      [
        0,
        262144,
        [
          [adds(), adds()],
          [adds(), adds(), adds()],
          [adds(), adds(), adds()],
          [adds(), adds(33_000, 33_000), adds()],
        ],
      ],
      // Finds 'salvage reads records of a damaged commit'.
      [
        0,
        262144,
        [
          [adds(33_000), adds(33_000, 33_000), adds(33_000, 33_000)],
          [adds()],
          [
            adds(33_000, 33_000, 33_000),
            { removed: 'as many as added', sizes: [33_000, 33_000], hasVote: false },
          ],
          [adds(20)],
        ],
      ],
    ]),
  )
})

test('replacements that split the log into many ranges never block a vote on a full disk', async () => {
  const property = fc.property(
    segmentSize,
    fc.nat(20),
    fc.integer({ min: 2, max: 3 }),
    (segmentBytes, keys, added) => {
      const disk = new SimulatedDisk()
      using log = openLog('/log', { fileSystem: disk, segmentBytes, create: true })
      const empty = (length: number) => Array.from({ length }, () => new Uint8Array())
      for (let key = 0; key < keys; key++) log.writeSync([setMeta(`${key}`, 1000)])
      log.writeSync([{ kind: 'append', entries: empty(3000) }])
      disk.capacityBytes = 0
      // Each replacement leaves a part of the previous one, and all of them may use the reserve.
      const error = thrownBy(() => {
        for (let from = 0; from < 1000; from += added - 1)
          log.writeSync([{ kind: 'replaceSuffix', from, entries: empty(added) }])
      })
      if (error !== undefined) expect(error).toMatchObject({ reason: 'no_space', inDoubt: false })
      expect(log.nextIndex).toBeLessThan(3000)
      for (let round = 0; round < 200; round++) log.writeSync([setMeta('vote', 300)])
    },
  )
  await fc.assert(property, propertyParameters(10))
})

test('a full disk never blocks votes, trims, close or reopen', async () => {
  const step = fc.record({
    kind: fc.constantFrom(
      'append',
      'replace',
      'newKeys',
      'defer',
      'vote',
      'asyncVote',
      'unawaitedVote',
      'trim',
      'reopen',
      'crash',
      'space',
      'grow',
      'copy',
      'fullDirectory',
    ),
    bytes: fc.constantFrom(10, 400, 4000, 9000),
    repeats: fc.integer({ min: 1, max: 60 }),
  })
  type Step = typeof step extends fc.Arbitrary<infer T> ? T : never
  let rejections = 0
  const mayBeRejected = (write: () => void): void => {
    try {
      write()
    } catch (error) {
      if (!(error instanceof WriteFailedError && error.reason === 'no_space' && !error.inDoubt)) throw error
      rejections += 1
    }
  }
  const property = fc.property(
    fc.nat(),
    // By default, the first segments are smaller than the reserve files.
    fc.option(segmentSize, { nil: undefined, freq: 3 }),
    steps(step, 50),
    async (seed, segmentBytes, history) => {
      let disk = modelDisk({ seed })
      const open = () => openLog('/log', { fileSystem: disk, segmentBytes, create: true })
      let log = open()
      log.writeSync([setMeta('vote', 10)])
      // Another process takes every byte that is freed.
      disk.capacityBytes = 0
      let mayBeAllocating = false
      /** A background allocation that loses its space fails in doubt. Everything must work after a reopen. */
      const limitSpace = async (capacityBytes: number): Promise<void> => {
        disk.capacityBytes = capacityBytes
        if (!mayBeAllocating) return
        mayBeAllocating = false
        await setImmediate()
        await disk.idle()
        if (!log.stats().isPoisoned) return
        log.close()
        log = open()
      }
      for (const [at, { kind, bytes, repeats }] of history.entries()) {
        // A large `defer` is written in the background too.
        mayBeAllocating ||= (kind === 'defer' || kind === 'unawaitedVote') && disk.capacityBytes > 0
        if (kind === 'space') await limitSpace(disk.capacityBytes > 0 ? 0 : disk.usedBytes + bytes * repeats)
        else if (kind === 'grow') {
          // Space is available for one bulky commit only, and may run out while the reserve grows.
          await limitSpace(disk.usedBytes + 1000 * repeats)
          mayBeRejected(() => log.writeSync([0, 1].map((key) => setMeta(`${at}.${key}`, 4000))))
          disk.capacityBytes = 0
        } else if (kind === 'copy') {
          // The closed log is copied, and opened while there is still space.
          log.close()
          await disk.idle()
          disk.shareBlocks('/log')
          disk.capacityBytes = Number.POSITIVE_INFINITY
          log = open()
          disk.capacityBytes = 0
        } else if (kind === 'fullDirectory') {
          // The one exception: a vote that needs a new file name may be rejected, but only while this lasts.
          disk.renameNeedsSpace = true
          const before = rejections
          for (let round = 0; round < repeats; round++)
            mayBeRejected(() => log.writeSync([setMeta('vote', 200)]))
          const isEveryVoteRejected = rejections - before === repeats
          // Deferred writes that no vote flushed can need a name too. Closing reports their loss, and unlocks.
          const hasDeferred = history.slice(0, at).some((earlier) => earlier.kind === 'defer')
          if (hasDeferred && isEveryVoteRejected) mayBeRejected(() => log.close())
          else log.close()
          log = open()
          disk.renameNeedsSpace = false
        } else if (kind === 'trim')
          log.writeSync([{ kind: 'trim', upTo: Math.max(0, log.nextIndex - repeats) }])
        else if (kind === 'reopen' || kind === 'crash') {
          if (kind === 'crash') disk = disk.crash()
          log.close()
          log = open()
        }
        for (let round = 0; round < repeats; round++) {
          const from = Math.max(log.firstIndex, log.nextIndex - 1)
          if (kind === 'append') mayBeRejected(() => log.writeSync([append(bytes)]))
          if (kind === 'replace')
            mayBeRejected(() =>
              log.writeSync([{ kind: 'replaceSuffix', from, entries: [Buffer.alloc(bytes)] }]),
            )
          if (kind === 'newKeys') mayBeRejected(() => log.writeSync([setMeta(`${at}.${round}`, bytes)]))
          if (kind === 'defer') mayBeRejected(() => log.defer([setMeta(`deferred ${round}`, bytes)]))
          if (kind === 'vote') log.writeSync([setMeta('vote', 200 + round)])
          if (kind === 'asyncVote') await log.write([setMeta('vote', 200 + round)])
          if (kind === 'unawaitedVote') {
            log.stage([setMeta('vote', 200 + round)])
            // A failure poisons the log, so a later step notices it.
            log.flush().catch(() => undefined)
          }
        }
      }
      disk.capacityBytes = Number.POSITIVE_INFINITY
      log.writeSync([append(100)])
      log.close()
      await disk.idle()
      expect(disk.openFiles).toBe(0)
    },
  )
  const toHistory = (...rows: (readonly [Step['kind'], repeats: number, bytes?: number])[]): Step[] =>
    rows.map(([kind, repeats, bytes = 10]) => ({ kind, repeats, bytes: bytes as Step['bytes'] }))
  // Regression: the crash leaves no reserve file from which to learn the reserve's size.
  const emptyReserve = toHistory(
    ['append', 1],
    ['asyncVote', 8],
    ['newKeys', 13, 400],
    ['replace', 1],
    ['vote', 31],
    ['asyncVote', 34],
    ['crash', 1],
    ['vote', 33],
  )
  // Regression: the log is copied while its tail is one of the last two files that votes can use.
  const votes = (length: number) => Array.from({ length }, () => ['vote', 60] as const)
  const copiedInReserve = toHistory(
    ['append', 2],
    ...votes(12),
    ['replace', 1],
    ...votes(19),
    ['copy', 1],
    ...votes(25),
  )
  await assertReaching(
    property,
    propertyParameters(10, [
      [942895292, 4096, emptyReserve],
      [0, undefined, copiedInReserve],
      // Finds 'appends use the reserve'.
      [
        0,
        4096,
        toHistory(
          ['append', 1],
          ['replace', 1, 4000],
          ['unawaitedVote', 48],
          ['append', 2, 4000],
          ['fullDirectory', 33],
          ['asyncVote', 1],
          ['append', 11],
          ['vote', 1],
          ['fullDirectory', 13],
          ['unawaitedVote', 37],
        ),
      ],
      // Finds 'reserve files of unequal size'.
      [
        0,
        4096,
        toHistory(
          ['defer', 12],
          ['grow', 41],
          ['append', 6, 400],
          ['unawaitedVote', 58],
          ['crash', 1],
          ['defer', 4, 4000],
          ['fullDirectory', 11],
          ['defer', 4, 4000],
          ['vote', 15],
        ),
      ],
    ]),
    () => (rejections > 0 ? [] : ['a rejected write']),
  )
})

test('disk usage is proportional to the data, however much metadata there is', async () => {
  const property = fc.property(
    segmentSize,
    fc.nat(30),
    fc.nat(200),
    fc.nat(3000),
    (segmentBytes, keys, commits, bytes) => {
      const disk = new SimulatedDisk()
      using log = openLog('/log', { fileSystem: disk, segmentBytes, create: true })
      for (let key = 0; key < keys; key++) log.writeSync([setMeta(`${key}`, 4000)])
      for (let commit = 0; commit < commits; commit++) log.writeSync([append(bytes)])
      expect(disk.usedBytes).toBeLessThan(4 * commits * (bytes + 100) + 20 * (keys * 4000 + segmentBytes))
    },
  )
  await fc.assert(property, propertyParameters(10))
})

// Commits of one size line up with the records that a recycled file still holds, which makes those plausible.
test('a recycled segment yields none of its old records', async () => {
  const step = fc.record({
    kind: fc.constantFrom(
      'commit',
      'commit',
      'write',
      'write',
      'write',
      'trim',
      'trim',
      'idle',
      'crash',
      'kill',
    ),
    count: fc.integer({ min: 1, max: 40 }),
  })
  const reached = new Set<string>()
  const property = fc.property(fc.nat(), steps(step, 40), async (seed, history) => {
    let disk = modelDisk({ seed })
    const open = () => openLog('/log', { fileSystem: disk, segmentBytes: 4096, create: true })
    let log = open()
    const model: string[] = []
    const nextEntry = (at: number): LogOp[] => {
      model.push(`${at}.${model.length}`)
      return [{ kind: 'append', entries: [Buffer.from(`${model.at(-1)}`.padEnd(468))] }]
    }
    const expectModel = (reader: LogStore): void =>
      expect(Array.from(reader.entries(), ({ value }) => textOf([value]))).toEqual(
        model.slice(reader.firstIndex),
      )
    for (const [at, { kind, count }] of history.entries()) {
      if (kind === 'commit') for (let added = 0; added < count; added++) log.writeSync(nextEntry(at))
      if (kind === 'trim')
        await log.write([{ kind, upTo: Math.max(log.firstIndex, model.length - (count % 8)) }])
      if (kind === 'idle') disk.advanceTime(count * 1000)
      if (kind === 'write') {
        const writes = Array.from({ length: count }, () => log.write(nextEntry(at)))
        // These entries are not in the files yet.
        expectModel(log)
        await Promise.all(writes)
      }
      if (kind === 'crash' || kind === 'kill') {
        const [running, acknowledged] = [disk, model.length]
        let calls = 0
        running.onCall = () => {
          if (calls++ === count) disk = running[kind]()
          return undefined
        }
        await Promise.all(Array.from({ length: 20 }, () => log.write(nextEntry(at))))
        running.onCall = undefined
        if (disk === running) disk = running[kind]()
        log.abort()
        if (hasRecycledFile(new Path('/log', disk))) reached.add('a crash with a recycled file')
        using salvaged = openCorruptLog(new Path('/log', disk)).view
        log = open()
        expect(log.nextIndex).toBeGreaterThanOrEqual(acknowledged)
        model.splice(log.nextIndex)
        expect(salvaged.nextIndex).toBe(model.length)
      }
      expectModel(log)
    }
    log.close()
  })
  // Finds 'unwritten records are read from the file'.
  const writeAfterIdle = [
    { kind: 'commit', count: 1 },
    { kind: 'idle', count: 4 },
    { kind: 'write', count: 1 },
  ] as const
  await assertReaching(property, propertyParameters(10, [[0, [...writeAfterIdle]]]), () =>
    reached.size > 0 ? [] : ['a crash with a recycled file'],
  )
})

// Records of exactly one sector line up with discarded ones, and survive a crash independently.
test('a discarded commit never reappears, even if recovery itself fails', async () => {
  const round = fc.record({ writes: fc.integer({ min: 1, max: 4 }), failingFlush: fc.nat(6) })
  const texts = (log: LogStore) =>
    Array.from(log.entries(), ({ value }) => Buffer.from(value).toString().trim())
  const property = fc.property(fc.nat(), steps(round, 30), async (seed, rounds) => {
    let disk = modelDisk({ seed })
    const open = () => openLog('/log', { fileSystem: disk, segmentBytes: 4096, create: true })
    let written: string[] = []
    for (const [at, { writes, failingFlush }] of rounds.entries()) {
      let flushes = 0
      disk.onCall = ({ syscall, path }) =>
        syscall === 'fsync' && path.includes('segment') && flushes++ === failingFlush
          ? { kind: 'error', code: 'EIO' }
          : undefined
      await Promise.allSettled([(async () => open().abort())()])
      disk = disk.kill()
      const log = open()
      const recovered = texts(log)
      expect(recovered).toEqual(written.slice(0, recovered.length))
      const added = Array.from({ length: writes }, (_, write) => `${at}.${write}`)
      written = [...recovered, ...added]
      const running = disk
      running.onCall = ({ syscall, path }) => {
        if (syscall === 'fsync' && path.includes('segment')) disk = running.crash()
        return undefined
      }
      await Promise.all(
        added.map((text) => log.write([{ kind: 'append', entries: [Buffer.from(text.padEnd(468))] }])),
      )
      running.onCall = undefined
      await setImmediate()
    }
  })
  await fc.assert(
    property,
    propertyParameters(10, [
      // Finds 'erasure leaves no tag'.
      [
        297287005,
        [
          { writes: 1, failingFlush: 0 },
          { writes: 2, failingFlush: 0 },
          { writes: 1, failingFlush: 0 },
          { writes: 4, failingFlush: 0 },
          { writes: 1, failingFlush: 0 },
          { writes: 4, failingFlush: 0 },
          { writes: 1, failingFlush: 2 },
          { writes: 1, failingFlush: 0 },
        ],
      ],
    ]),
  )
})
