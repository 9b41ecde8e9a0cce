/** What the asynchronous calls promise beyond their effect: when they resolve, and which thread does the I/O. */

import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { bytesCodec, type LogOp, openLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { decorate, type FileSystem } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { PaxosStorage } from '../../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const steps = <T>(step: fc.Arbitrary<T>) => fc.array(step, { maxLength: 40, size: 'max' })
const segmentSize = fc.constantFrom(undefined, 4096, 65_536)

/**
 * Records each blocking flush, and each blocking write of more than a sector. The exception is the write that
 * creates a value file, which has no flush.
 */
function recordBlockingCalls(disk: SimulatedDisk, calls: string[]): FileSystem {
  return decorate<FileSystem>(disk, {
    openSync(path, mode) {
      const file = disk.openSync(path, mode)
      return decorate(file, {
        flushSync() {
          calls.push(`flush ${path}`)
          file.flushSync()
        },
        writeSync(bytes, position) {
          const createsValue = mode === 'create' && path.includes('value-')
          if (mode === 'write-durable' || (bytes.length > 512 && !createsValue)) calls.push(`write ${path}`)
          return file.writeSync(bytes, position)
        },
      })
    },
  })
}

const reserveBytesOf = (disk: SimulatedDisk) => disk.statSync('/log/reserve-0000000001')?.size

test('write and defer never flush or fill a file on the event loop, except to enlarge the reserve', async () => {
  const step = fc.record({
    kind: fc.constantFrom('append', 'append', 'value', 'deferredValue', 'newKeys', 'trim'),
    bytes: fc.constantFrom(10, 3000, 5000, 40_000, 300_000),
    pause: fc.constantFrom('none', 'tick', 'durable'),
  })
  const property = fc.property(fc.nat(), segmentSize, steps(step), async (seed, segmentBytes, history) => {
    const disk = modelDisk({ seed })
    const blocking: string[] = []
    const log = openLog('/log', {
      fileSystem: recordBlockingCalls(disk, blocking),
      segmentBytes,
      create: true,
    })
    blocking.length = 0
    const writes: Promise<void>[] = []
    for (const [at, { kind, bytes, pause }] of history.entries()) {
      const value = Buffer.alloc(bytes, at)
      const ops: Record<typeof kind, LogOp[]> = {
        append: [{ kind: 'append', entries: [value] }],
        value: [{ kind: 'setMeta', key: 'value', value }],
        deferredValue: [],
        newKeys: [0, 1, 2].map((key) => ({
          kind: 'setMeta',
          key: `${at}.${key}`,
          value: value.subarray(0, 4000),
        })),
        trim: [{ kind: 'trim', upTo: log.nextIndex }],
      }
      const [reserveBytes, earlier] = [reserveBytesOf(disk), blocking.length]
      if (kind === 'deferredValue') log.defer([{ kind: 'setMeta', key: 'value', value }])
      writes.push(log.write(ops[kind]))
      // The reserve fills new files and flushes their directory, after the pending values and segments.
      if (reserveBytesOf(disk) !== reserveBytes)
        for (const call of blocking.splice(earlier))
          expect(call).toMatch(/log([\\/](new-[\da-f-]+|value-\d+))?$/)
      if (pause === 'tick') await setImmediate()
      else if (pause === 'durable') await Promise.all(writes)
    }
    await Promise.all(writes)
    expect(blocking).toEqual([])
    using recovered = openLog('/log', { fileSystem: disk.crash() })
    expect(recovered.nextIndex).toBe(log.nextIndex)
    expect(compareBytes(recovered.getMeta('value') ?? Buffer.of(), log.getMeta('value') ?? Buffer.of())).toBe(
      0,
    )
    log.close()
  })
  const growsBehindValue = (['value', 'newKeys'] as const).map((kind) => ({
    kind,
    bytes: 5000 as const,
    pause: 'none' as const,
  }))
  await fc.assert(property, propertyParameters(10, [[0, 4096, growsBehindValue]]))
})

test('ordinary Raft and Paxos writes never flush on the event loop', async () => {
  const step = fc.record({
    isPaxos: fc.boolean(),
    kind: fc.constantFrom('append', 'append', 'vote', 'compact'),
    bytes: fc.constantFrom(10, 3000, 5000, 300_000),
    isAwaited: fc.boolean(),
  })
  const property = fc.property(fc.nat(), fc.boolean(), steps(step), async (seed, isShared, history) => {
    const disk = modelDisk({ seed })
    const blocking: string[] = []
    const options = { fileSystem: recordBlockingCalls(disk, blocking), create: true }
    using journal = isShared ? SharedJournal.open('/node', { ...options, segmentBytes: 262_144 }) : undefined
    using raft = journal
      ? RaftStorage.openShared(journal, 'raft', { create: true })
      : RaftStorage.open('/raft', options)
    using paxos = journal
      ? PaxosStorage.openShared(journal, 'paxos', { create: true })
      : PaxosStorage.open('/paxos', options)
    raft.attachStateMachine({ durableApplied: () => raft.log.lastLogId })
    blocking.length = 0
    const writes: Promise<unknown>[] = []
    let lastPromise: Promise<unknown> | undefined
    for (const [at, { isPaxos, kind, bytes, isAwaited }] of history.entries()) {
      // A write that raises the decided index blocks while a promise is not durable.
      if (isPaxos && kind === 'compact' && lastPromise) await lastPromise
      const [data, term] = [Buffer.alloc(bytes), at + 1]
      const hardState = { currentTerm: term, votedFor: 1, commit: raft.log.lastIndex }
      const index = paxos.getCompactedIdx() + paxos.getLogLen()
      const calls = {
        append: [
          () =>
            raft.save({
              hardState,
              entries: [{ index: raft.log.lastIndex + 1, term, kind: 'command', data }],
            }),
          () => paxos.batch(() => paxos.appendEntry(data)),
        ],
        vote: [
          () => raft.save({ hardState }),
          () => paxos.batch(() => paxos.setPromise({ configId: 1, n: term, priority: 0, pid: 1 })),
        ],
        compact: [
          async () => raft.log.purge(raft.log.lastLogId),
          () =>
            paxos.batch(() =>
              paxos.writeAtomically([
                { kind: 'setDecidedIdx', index },
                { kind: 'setSnapshot', snapshot: data },
                { kind: 'setCompactedIdx', index },
                { kind: 'trim', upTo: index },
              ]),
            ),
        ],
      } as const
      writes.push(calls[kind][isPaxos ? 1 : 0]())
      if (isPaxos && kind === 'vote') lastPromise = writes.at(-1)
      if (isAwaited) await Promise.all(writes)
    }
    await Promise.all(writes)
    expect(blocking).toEqual([])
  })
  await fc.assert(property, propertyParameters(10))
})

test('overlapping writes that fill the disk are rejected without poisoning the log', async () => {
  const step = fc.record({ isValue: fc.boolean(), bytes: fc.constantFrom(10, 5000, 100_000, 450_000) })
  const freeBytes = fc.integer({ min: 0, max: 1_500_000 })
  const property = fc.property(segmentSize, freeBytes, steps(step), async (segmentBytes, free, history) => {
    const disk = new SimulatedDisk()
    using log = openLog('/log', { fileSystem: disk, segmentBytes, create: true })
    await disk.idle()
    disk.capacityBytes = disk.usedBytes + free
    const writes = history.map(({ isValue, bytes }, at) => {
      const value = Buffer.alloc(bytes)
      return log.write([
        isValue ? { kind: 'setMeta', key: `${at}`, value } : { kind: 'append', entries: [value] },
      ])
    })
    for (const write of await Promise.allSettled(writes))
      if (write.status === 'rejected')
        expect(write.reason).toMatchObject({ reason: 'no_space', inDoubt: false })
    await log.write([{ kind: 'setMeta', key: 'vote', value: Buffer.from('a') }])
  })
  await fc.assert(
    property,
    propertyParameters(10, [
      // Finds 'promised space spent'.
      [
        undefined,
        835080,
        [
          { isValue: false, bytes: 450000 },
          { isValue: true, bytes: 100000 },
          { isValue: false, bytes: 450000 },
        ],
      ],
    ]),
  )
})

test('votes and purges work under a quota, which the free space does not show', async () => {
  const disk = new SimulatedDisk()
  const open = () => RaftStorage.open('/node', { fileSystem: disk, create: true })
  const terms = 400
  const entries = Array.from(
    { length: terms },
    (_, at) => ({ index: at + 1, term: at + 1, kind: 'noop', data: Buffer.of() }) as const,
  )
  const first = open()
  await first.save({ hardState: { currentTerm: terms, votedFor: undefined }, entries })
  first.close()
  await disk.idle()
  disk.onCall = ({ syscall, path }) =>
    syscall === 'write' && /\/(new|value)-/.test(path) ? { kind: 'error', code: 'EDQUOT' } : undefined
  // Enough rounds to fill the remaining segments, so that the reserve is needed.
  for (let index = 1; index <= 100; index++) {
    await disk.idle()
    using storage = open()
    storage.attachStateMachine({ durableApplied: () => ({ index, term: index }) })
    storage.log.purge({ index, term: index })
    await storage.save({ hardState: { currentTerm: terms + index, votedFor: 'a' } })
  }
})

/** The deferred writes with which a Paxos engine may continue a batch. */
const laterCalls = ['setDecidedIdx', 'setCompactedIdx', 'trim'] as const
type LaterCall = (typeof laterCalls)[number]

/** Each handles a request for the given round, and resolves to the round that it would acknowledge. */
const nodes = {
  'a plain log'(fileSystem: FileSystem) {
    const storage = openLog('/node', { fileSystem, create: true })
    const round = () => storage.nextIndex
    async function handle(requested: number): Promise<number> {
      if (requested > round()) storage.stage([{ kind: 'append', entries: [Buffer.of()] }])
      const reached = round()
      await storage.flush()
      return reached
    }
    return { storage, round, handle }
  },
  Raft(fileSystem: FileSystem) {
    const storage = RaftStorage.open('/node', { fileSystem, create: true })
    const round = () => storage.hardState?.currentTerm ?? 0
    async function handle(requested: number): Promise<number> {
      const currentTerm = Math.max(requested, round())
      await storage.save(currentTerm > round() ? { hardState: { currentTerm, votedFor: 1 } } : {})
      return currentTerm
    }
    return { storage, round, handle }
  },
  Paxos(fileSystem: FileSystem) {
    const storage = PaxosStorage.open('/node', { fileSystem, create: true, entryCodec: bytesCodec })
    const round = () => storage.getPromise()?.n ?? 0
    const handle = (n: number): Promise<number> =>
      storage.batch(() => {
        if (n > round()) storage.setPromise({ configId: 1, n, priority: 0, pid: 1 })
        return round()
      })
    return { storage, round, handle }
  },
  'a Paxos node that receives snapshots'(fileSystem: FileSystem) {
    const storage = PaxosStorage.open<never, number>('/node', { fileSystem, create: true })
    const round = () => storage.getSnapshot() ?? 0
    const handle = (index: number, calls: readonly LaterCall[]): Promise<number> =>
      storage.batch(() => {
        if (index > round())
          storage.writeAtomically([
            { kind: 'setSnapshot', snapshot: index },
            { kind: 'setCompactedIdx', index },
            { kind: 'setDecidedIdx', index },
          ])
        for (const call of calls) storage[call](round())
        return round()
      })
    return { storage, round, handle }
  },
}

test.each(Object.entries(nodes))(
  '%s acknowledges only durable state, even if it only read it',
  async (_, open) => {
    const step = fc.record({
      isRepeated: fc.boolean(),
      ticks: fc.nat(2),
      calls: fc.subarray([...laterCalls]),
    })
    const property = fc.property(fc.nat(), steps(step), async (seed, history) => {
      const disk = modelDisk({ seed, delayTicks: 3 })
      const node = open(disk)
      const replies: Promise<{ round: number; crashed: SimulatedDisk }>[] = []
      for (const { isRepeated, ticks, calls } of history) {
        const reply = node.handle(node.round() + (isRepeated ? 0 : 1), calls)
        replies.push(reply.then((round) => ({ round, crashed: disk.crash() })))
        for (let tick = 0; tick < ticks; tick++) await setImmediate()
      }
      for (const { round, crashed } of await Promise.all(replies)) {
        const recovered = open(crashed)
        expect(recovered.round()).toBeGreaterThanOrEqual(round)
        recovered.storage.close()
      }
      node.storage.close()
    })
    await fc.assert(property, propertyParameters(10))
  },
)

test("Raft's durable entry survives a power failure, and is never one that the log has replaced", async () => {
  const step = fc.record({
    kind: fc.constantFrom('append', 'append', 'replace', 'snapshot', 'newerSnapshot', 'purge', 'commit'),
    offset: fc.integer({ min: -2, max: 2 }),
    ticks: fc.constantFrom(0, 0, 2, 20),
  })
  const property = fc.property(fc.nat(), steps(step), async (seed, history) => {
    const disk = modelDisk({ seed, delayTicks: 3 })
    using storage = RaftStorage.open('/node', { fileSystem: disk, create: true })
    storage.attachStateMachine({ durableApplied: () => ({ index: Number.MAX_SAFE_INTEGER, term: 0 }) })
    const { log } = storage
    /** The term of each entry that is known to precede the last one. */
    const terms = [0]
    const check = (): void => {
      const { durable } = storage
      using recovered = RaftStorage.open('/node', { fileSystem: disk.crash({ unsynced: 'lost' }) })
      expect(['same', 'purged']).toContain(recovered.log.match(durable).kind)
      expect(terms[durable.index]).toBe(durable.term)
    }
    const saves: Promise<void>[] = []
    let [term, commit] = [1, 0]
    for (const { kind, offset, ticks } of history) {
      const near = Math.max(commit + 1, log.lastIndex + offset)
      const stored = Math.min(near, log.lastIndex)
      if (kind === 'replace' || kind === 'newerSnapshot') term += 1
      const hardState = { currentTerm: term, votedFor: undefined }
      if (kind === 'append' || kind === 'replace') {
        const index = kind === 'append' ? log.lastIndex + 1 : Math.min(near, log.lastIndex + 1)
        terms.splice(index, terms.length, term)
        saves.push(storage.save({ hardState, entries: [{ index, term, kind: 'noop' }] }))
      } else if (kind === 'purge' || kind === 'commit') {
        commit = stored
        if (kind === 'purge') log.purge({ index: commit, term: log.term(commit) })
        else saves.push(storage.save({ hardState: { ...hardState, commit } }))
      } else {
        if (terms[near] !== term) terms.length = commit + 1
        terms[near] = term
        commit = near
        saves.push(storage.save({ hardState, snapshot: { index: near, term } }))
      }
      check()
      for (let tick = 0; tick < ticks; tick++) await setImmediate()
      if (ticks > 0) check()
    }
    await Promise.all(saves)
    expect(storage.durable).toEqual(log.lastLogId)
  })
  await fc.assert(property, propertyParameters(10))
})
