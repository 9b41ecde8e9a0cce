/** Properties of the journal that need longer or denser histories than the general models produce. */
import { setImmediate } from 'node:timers/promises'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { seeded } from '../../conformance/src/core/draw.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { Path } from '../../src/files/index.ts'
import {
  CorruptionError,
  type LogOp,
  type LogStore,
  openLog,
  type SetMetaOp,
  WriteFailedError,
} from '../../src/index.ts'
import { recordHeaderBytes, salvageJournal, segmentName } from '../../src/journal/index.ts'
import { openCorruptLog } from '../../src/log/index.ts'
import { propertyParameters } from '../property-parameters.ts'
import { thrownBy } from '../thrown-by.ts'

const setMeta = (key: string, bytes: number): SetMetaOp => ({
  kind: 'setMeta',
  key,
  value: Buffer.alloc(bytes, 1),
})
const append = (bytes: number): LogOp => ({ kind: 'append', entries: [Buffer.alloc(bytes, 1)] })
const segmentSize = fc.constantFrom(4096, 16_384, 65_536)
const steps = <T>(step: fc.Arbitrary<T>, maxLength: number) => fc.array(step, { maxLength, size: 'max' })

test('a read returns the latest write, regardless of earlier reads', () => {
  const step = fc.record({
    kind: fc.constantFrom('append', 'append', 'truncate', 'replace', 'trim', 'seek', 'readOn', 'readOn'),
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
      let position = 0
      for (const [at, { kind, count }] of history.entries()) {
        const back = Math.max(log.firstIndex, model.length - count)
        if (kind === 'trim') log.commit([{ kind, upTo: Math.min(back, log.firstIndex + 1) }])
        else if (kind === 'seek' || kind === 'readOn') {
          if (kind === 'seek' || position < log.firstIndex || position > model.length) position = back
          const expected = model.slice(position, position + count)
          expect(
            log
              .read(position, position + expected.length)
              .map((value) => Buffer.from(value).toString().trim()),
          ).toEqual(expected)
          position += expected.length
        } else {
          const from = kind === 'append' ? model.length : back
          const added = Array.from(
            { length: kind === 'truncate' ? 0 : count },
            (_, entry) => `${at}.${entry}`,
          )
          log.commit([
            { kind: 'replaceSuffix', from, entries: added.map((text) => Buffer.from(text.padEnd(bytes))) },
          ])
          model.splice(from, model.length, ...added)
        }
      }
      // After a restart or a salvage, segments have no index. Reading backwards makes each read a search.
      using reopened = openLog('/log', { fileSystem: disk.kill(), segmentBytes })
      using salvaged = openCorruptLog(new Path('/log', disk.kill())).view
      for (const cold of [reopened, salvaged])
        for (let index = model.length - 1; index >= log.firstIndex; index--)
          expect(String(Buffer.concat(cold.read(index, index + 1))).trim()).toBe(model[index])
    },
  )
  fc.assert(property, propertyParameters(150))
})

test('corruption in an old segment never brings back a replaced entry', () => {
  const step = fc.record({ removed: fc.nat(2), added: fc.nat(2), isAtomic: fc.boolean() })
  const property = fc.property(fc.nat(), steps(step, 12), (seed, history) => {
    const disk = new SimulatedDisk()
    const directory = new Path('/log', disk)
    const model: string[] = []
    const log = openLog('/log', { fileSystem: disk, segmentBytes: 4096, create: true })
    for (const [at, { removed, added, isAtomic }] of history.entries()) {
      const from = Math.max(0, model.length - removed)
      const texts = Array.from({ length: added }, (_, entry) => `${at}.${entry}`)
      if (!isAtomic) log.commit([{ kind: 'replaceSuffix', from, entries: [] }])
      log.commit([{ kind: 'replaceSuffix', from, entries: texts.map((text) => Buffer.from(text)) }])
      model.splice(from, model.length, ...texts)
    }
    fc.pre(model.length > 0)
    const [{ records = [] } = {}] = salvageJournal(directory, { log: 'log', kind: 'log' })
    // Start a new segment, because recovery verifies all of the last one.
    log.commit([setMeta('filler', 4000)])
    log.close()
    const random = seeded(seed)
    for (const { offset, body } of records) {
      // Reads parse the start of a body before they verify it: the change length, first index and count.
      for (const field of [0, 4, 12].map((at) => recordHeaderBytes + at).concat(random(body.length))) {
        const corrupt = disk.kill()
        corrupt.flipBit(`/log/${segmentName(1)}`, offset + field, random(2))
        using reopened = openLog('/log', { fileSystem: corrupt, segmentBytes: 4096 })
        for (const [index, text] of model.entries()) {
          const error = thrownBy(() =>
            expect(String(Buffer.concat(reopened.read(index, index + 1)))).toBe(text),
          )
          if (error !== undefined && !(error instanceof CorruptionError)) throw error
        }
      }
    }
  })
  fc.assert(property, propertyParameters(30))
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
      'trim',
      'reopen',
      'crash',
      'space',
      'grow',
    ),
    bytes: fc.constantFrom(10, 400, 4000, 9000),
    repeats: fc.integer({ min: 1, max: 60 }),
  })
  let rejections = 0
  const mayBeRejected = (write: () => void): void => {
    try {
      write()
    } catch (error) {
      if (!(error instanceof WriteFailedError && error.reason === 'no_space' && !error.inDoubt)) throw error
      rejections += 1
    }
  }
  const property = fc.asyncProperty(
    fc.nat(),
    // By default, the first segments are smaller than the reserve files.
    fc.option(segmentSize, { nil: undefined, freq: 3 }),
    steps(step, 50),
    async (seed, segmentBytes, history) => {
      let disk = new SimulatedDisk({ seed })
      const open = () => openLog('/log', { fileSystem: disk, segmentBytes, create: true })
      let log = open()
      log.commit([setMeta('vote', 10)])
      // Another process takes every byte that is freed.
      disk.capacityBytes = 0
      for (const [at, { kind, bytes, repeats }] of history.entries()) {
        if (kind === 'space')
          disk.capacityBytes = disk.capacityBytes > 0 ? 0 : disk.usedBytes + bytes * repeats
        else if (kind === 'grow') {
          // Space is available for one bulky commit only, and may run out while the reserve grows.
          disk.capacityBytes = disk.usedBytes + 1000 * repeats
          mayBeRejected(() => log.commit([0, 1].map((key) => setMeta(`${at}.${key}`, 4000))))
          disk.capacityBytes = 0
        } else if (kind === 'trim') log.commit([{ kind: 'trim', upTo: Math.max(0, log.nextIndex - repeats) }])
        else if (kind === 'reopen' || kind === 'crash') {
          if (kind === 'crash') disk = disk.crash()
          log.close()
          log = open()
        }
        for (let round = 0; round < repeats; round++) {
          const from = Math.max(log.firstIndex, log.nextIndex - 1)
          if (kind === 'append') mayBeRejected(() => log.commit([append(bytes)]))
          if (kind === 'replace')
            mayBeRejected(() => log.commit([{ kind: 'replaceSuffix', from, entries: [Buffer.alloc(bytes)] }]))
          if (kind === 'newKeys') mayBeRejected(() => log.commit([setMeta(`${at}.${round}`, bytes)]))
          if (kind === 'defer') mayBeRejected(() => log.defer([setMeta(`deferred ${round}`, bytes)]))
          if (kind === 'vote') log.commit([setMeta('vote', 200 + round)])
          if (kind === 'asyncVote') await log.write([setMeta('vote', 200 + round)])
        }
      }
      disk.capacityBytes = Number.POSITIVE_INFINITY
      log.commit([append(100)])
      log.close()
      await disk.idle()
      expect(disk.openFiles).toBe(0)
    },
  )
  // Regression: the crash leaves no reserve file from which to learn the reserve's size.
  const emptyReserve = (
    [
      ['append', 1],
      ['asyncVote', 8],
      ['newKeys', 13],
      ['replace', 1],
      ['vote', 31],
      ['asyncVote', 34],
      ['crash', 1],
      ['vote', 33],
    ] as const
  ).map(([kind, repeats]) => ({ kind, repeats, bytes: kind === 'newKeys' ? 400 : 10 }) as const)
  await fc.assert(property, { ...propertyParameters(60), examples: [[942895292, 4096, emptyReserve]] })
  expect(rejections).toBeGreaterThan(0)
})

test('disk usage is proportional to the data, however much metadata there is', () => {
  const property = fc.property(
    segmentSize,
    fc.nat(30),
    fc.nat(200),
    fc.nat(3000),
    (segmentBytes, keys, commits, bytes) => {
      const disk = new SimulatedDisk()
      using log = openLog('/log', { fileSystem: disk, segmentBytes, create: true })
      for (let key = 0; key < keys; key++) log.commit([setMeta(`${key}`, 4000)])
      for (let commit = 0; commit < commits; commit++) log.commit([append(bytes)])
      expect(disk.usedBytes).toBeLessThan(4 * commits * (bytes + 100) + 20 * (keys * 4000 + segmentBytes))
    },
  )
  fc.assert(property, propertyParameters(30))
})

// Records of exactly one sector line up with discarded ones, and survive a crash independently.
test('a discarded commit never reappears, even if recovery itself fails', async () => {
  const round = fc.record({ writes: fc.integer({ min: 1, max: 4 }), failingFlush: fc.nat(6) })
  const texts = (log: LogStore) =>
    Array.from(log.entries(), ({ value }) => Buffer.from(value).toString().trim())
  const property = fc.asyncProperty(fc.nat(), steps(round, 30), async (seed, rounds) => {
    let disk = new SimulatedDisk({ seed })
    const open = () => openLog('/log', { fileSystem: disk, segmentBytes: 4096, create: true })
    let written: string[] = []
    for (const [at, { writes, failingFlush }] of rounds.entries()) {
      let flushes = 0
      disk.onCall = ({ syscall }) =>
        syscall === 'fsync' && flushes++ === failingFlush ? { kind: 'error', code: 'EIO' } : undefined
      await Promise.allSettled([(async () => open().simulateCrash())()])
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
  await fc.assert(property, propertyParameters(60))
})
