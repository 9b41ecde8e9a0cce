/**
 * An engine may store a snapshot, its index and the trim in separate calls, and may change over between a snapshot
 * in the log, snapshot files and a state on disk. Checks what docs/appendix/paxos.md promises.
 */
import { createHash } from 'node:crypto'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import {
  CompactedError,
  InvalidArgumentError,
  MemoryLog,
  PurgeRefusedError,
  SharedJournal,
} from '../../../src/api/holdfast.ts'
import { PaxosStorage, zeroBallot } from '../../../src/api/paxos.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

/** Each entry is its own index, and a snapshot is the index up to which it has them. */
type Storage = PaxosStorage<number, number>

const calls = {
  snapshot: (storage: Storage, index: number) => storage.setSnapshot(index),
  index: (storage: Storage, index: number) => storage.setCompactedIdx(index),
  trim: (storage: Storage, index: number) => storage.trim(index),
}
type Call = keyof typeof calls

const order = fc.shuffledSubarray<Call>(['snapshot', 'index', 'trim'], { minLength: 3 })
const round = fc.record({
  /** A negative number is a snapshot that is older than the stored one, and 0 repeats the last round. */
  advance: fc.integer({ min: -2, max: 3 }),
  /** The decided entries that the snapshot leaves out. */
  margin: fc.nat(2),
  /** The number of calls after which the power fails. The engine then makes all calls again. */
  crashAfter: fc.constantFrom(1, 2, 3, undefined, undefined, undefined),
  /** Whether the engine also stores a snapshot without compacting. */
  hasExtraSnapshot: fc.nat(5).map((draw) => draw === 5),
})

function compactAtomically(storage: Storage, index: number): void {
  storage.writeAtomically([
    { kind: 'setSnapshot', snapshot: index },
    { kind: 'setCompactedIdx', index },
    { kind: 'trim', upTo: index },
  ])
}

test('Paxos compaction in separate calls keeps every decided entry, in any order', async () => {
  const rounds = fc.array(round, { maxLength: 12, size: 'max' })
  const property = fc.property(order, rounds, (names, history) => {
    let log = new MemoryLog()
    let storage: Storage = new PaxosStorage({ log })
    let compacted = 0
    const trimsFirst = names.indexOf('trim') < names.indexOf('snapshot')
    const restart = (): void => {
      storage.flushSync()
      log = log.crash()
      storage = new PaxosStorage({ log })
    }
    const expectNothingLost = (): void => {
      const snapshot = storage.getSnapshot() ?? 0
      expect(storage.getSuffix(snapshot)).toHaveLength(storage.nextIndex - snapshot)
    }
    for (const { advance, margin, crashAfter, hasExtraSnapshot } of history) {
      const index = compacted + advance
      if (index < 0) continue
      while (storage.nextIndex < Math.max(index, compacted) + margin) storage.appendEntry(storage.nextIndex)
      storage.setDecidedIdx(storage.nextIndex)
      const hasSnapshot = (): boolean => (storage.getSnapshot() ?? 0) === index
      const make = (name: Call): void => {
        // A snapshot that is stored again looks like a new one, and would cover the next trim. See the test below.
        if (name === 'snapshot' && trimsFirst && hasSnapshot()) return
        if (name === 'trim' && !hasSnapshot()) expect(() => storage.trim(index)).toThrow(PurgeRefusedError)
        else calls[name](storage, index)
        expectNothingLost()
      }
      const call = (count?: number): void => names.slice(0, count).forEach(make)
      if (advance < 0) {
        expect(() => compactAtomically(storage, index)).toThrow(InvalidArgumentError)
        expect(() => calls.index(storage, index)).toThrow(InvalidArgumentError)
        expect(storage.getSnapshot()).toBe(compacted)
        continue
      }
      if (hasExtraSnapshot) make('snapshot')
      if (crashAfter !== undefined) {
        call(crashAfter)
        restart()
        const made = names.slice(0, crashAfter)
        if (made.includes('snapshot')) expect(hasSnapshot()).toBe(true)
        expectNothingLost()
        // Even if the crash has kept the compacted index low, the trim shows that this snapshot is too old.
        if (made.includes('trim') && !trimsFirst && index > 0)
          expect(() => compactAtomically(storage, index - 1)).toThrow(InvalidArgumentError)
      }
      call()
      if (trimsFirst) make('trim')
      compacted = index
      if (crashAfter !== undefined) restart()
      // The trim has used up the snapshot, even if the round has repeated the previous one.
      if (margin > 0) expect(() => storage.trim(index + 1)).toThrow(PurgeRefusedError)
      expect([storage.getSnapshot() ?? 0, storage.getCompactedIdx(), log.firstIndex]).toEqual([
        index,
        index,
        index,
      ])
    }
  })
  await fc.assert(property, propertyParameters(100))
})

test('a node that changes between kinds of snapshots never starts without its trimmed entries', async () => {
  const step = fc.record({
    kind: fc.constantFrom('in the log', 'untrimmed', 'file', 'only file', 'installation', 'state', 'crash'),
    /** The entries that are decided before the step. */
    count: fc.nat(2),
  })
  const property = fc.property(fc.array(step, { maxLength: 10 }), fc.nat(), async (steps, seed) => {
    let disk = modelDisk({ seed })
    const open = (): Storage =>
      PaxosStorage.open('/node', { fileSystem: disk, create: true, segmentBytes: 32_768 })
    let storage = open()
    /** The indexes of the snapshot in the log, and of the state on disk. */
    let inLog: number | undefined
    let durable: number | undefined
    let isRecovered = false
    const machine = { durableApplied: () => ({ upTo: durable ?? 0 }) }
    const restart = (): void => {
      storage.flushSync()
      disk = disk.crash()
      storage = open()
      if (durable !== undefined) storage.attachStateMachine(machine)
      isRecovered = false
    }
    for (const { kind, count } of steps) {
      for (let left = count; left > 0; left--) storage.appendEntry(storage.nextIndex)
      const upTo = storage.nextIndex
      storage.setDecidedIdx(upTo)
      const [data, compacted] = [Buffer.from(kind), storage.getCompactedIdx()]
      if (kind === 'in the log') {
        compactAtomically(storage, upTo)
        inLog = upTo
      } else if (kind === 'untrimmed') {
        storage.writeAtomically([
          { kind: 'setSnapshot', snapshot: upTo },
          { kind: 'setCompactedIdx', index: upTo },
        ])
        inLog = upTo
      } else if (kind === 'state') {
        if (isRecovered && durable === undefined) {
          expect(() => storage.attachStateMachine(machine)).toThrow(InvalidArgumentError)
          restart()
        }
        durable = upTo
        storage.attachStateMachine(machine)
        storage.trim(upTo)
      } else if (kind === 'crash') restart()
      else {
        const sha256 = createHash('sha256').update(data).digest('hex')
        if (kind === 'installation')
          await storage.installSnapshot({ upTo: upTo + 1, sha256, ballot: zeroBallot }, data)
        else if (upTo > 0) await storage.compact({ upTo }, data, { keepPrevious: kind === 'file' })
        // These calls move the compacted index to the file through which they trim.
        if (storage.getCompactedIdx() > Math.max(compacted, inLog ?? 0)) inLog = undefined
      }
      const { logStore } = storage
      expect(logStore.getMeta('holdfast.paxos.snapshot') !== undefined).toBe(inLog !== undefined)
      if ((inLog ?? 0) >= logStore.firstIndex) expect(storage.getSnapshot()).toBe(inLog)
      else {
        expect(() => storage.getSnapshot()).toThrow(CompactedError)
        expect((await storage.recover()).replayFrom).toBeGreaterThanOrEqual(logStore.firstIndex)
        isRecovered = true
      }
    }
  })
  const equallyNew = (['untrimmed', 'only file'] as const).map((kind, at) => ({ kind, count: 1 - at }))
  await fc.assert(property, propertyParameters(40, [[equallyNew, 0]]))
})

test('a trim relies only on a durable file, wherever SIGKILL has ended its compaction', async () => {
  const property = fc.property(fc.nat(), async (seed) => {
    // Only a group leaves its snapshots unflushed when it opens.
    const open = (fileSystem: SimulatedDisk): Storage =>
      PaxosStorage.openShared(
        SharedJournal.open('/node', { fileSystem, create: true, segmentBytes: 32_768 }),
        'group',
        {
          create: true,
        },
      )
    const disk = modelDisk({ seed })
    const storage = open(disk)
    storage.appendEntries([0, 1])
    storage.setDecidedIdx(2)
    const images: SimulatedDisk[] = []
    disk.onCall = () => void images.push(disk.kill())
    await storage.compact({ upTo: 2 }, Buffer.from('state'))
    let trims = 0
    for (const image of images) {
      const restarted = open(image)
      try {
        restarted.trim(restarted.getDecidedIdx())
      } catch (error) {
        expect(error).toBeInstanceOf(PurgeRefusedError)
      }
      restarted.flushSync()
      const { firstIndex } = restarted.logStore
      if (firstIndex > 0) trims += 1
      const { replayFrom } = await open(image.crash({ unsynced: 'lost' })).recover()
      expect(replayFrom).toBeGreaterThanOrEqual(firstIndex)
    }
    expect(trims).toBeGreaterThan(0)
  })
  await fc.assert(property, propertyParameters(2))
})

test('a snapshot covers the next trim, even if it repeats the one of the previous trim', () => {
  const storage: Storage = new PaxosStorage({ log: new MemoryLog() })
  storage.appendEntries([0, 1])
  storage.setDecidedIdx(2)
  compactAtomically(storage, 1)
  expect(() => storage.trim(2)).toThrow(PurgeRefusedError)
  // An entry need not change the state, so equal snapshots may have different indexes.
  storage.setSnapshot(1)
  storage.trim(2)
  expect(storage.logStore.firstIndex).toBe(2)
})

test('a separate snapshot is stored as given, even if its index is then refused', () => {
  const storage: Storage = new PaxosStorage({ log: new MemoryLog() })
  storage.appendEntries([0, 1])
  storage.setDecidedIdx(2)
  compactAtomically(storage, 2)
  storage.setSnapshot(1)
  expect(() => storage.setCompactedIdx(1)).toThrow(InvalidArgumentError)
  expect(storage.getSnapshot()).toBe(1)
})

test.each<[string, (storage: Storage) => unknown]>([
  ['flush', (storage) => storage.flush()],
  ['batch', (storage) => storage.batch(() => undefined)],
  ['a durable write', (storage) => storage.appendEntry(2)],
  ['close', (storage) => storage.close()],
])('%s makes a snapshot durable that precedes its index', async (_, finish) => {
  const disk = new SimulatedDisk()
  const storage: Storage = PaxosStorage.open('node', { create: true, fileSystem: disk })
  storage.appendEntries([0, 1])
  storage.setDecidedIdx(2)
  for (const call of Object.values(calls)) call(storage, 1)
  storage.setSnapshot(2)
  expect(storage.getSnapshot()).toBe(2)
  await finish(storage)
  expect(PaxosStorage.open('node', { fileSystem: disk.crash() }).getSnapshot()).toBe(2)
})
