/** Examples of the applier's rules. `test/storage/model/follower.model.slow.ts` crashes it. */
import { Readable } from 'node:stream'
import { buffer, json, text } from 'node:stream/consumers'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { bytesCodec } from '../../src/base/codec/index.ts'
import {
  type ByteSource,
  ClosedError,
  CorruptionError,
  type FailureEvent,
  FormatVersionError,
} from '../../src/base/index.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import {
  Applier,
  type CommittedCommand,
  type MachineOwner,
  type MachineSnapshot,
  type StateMachine,
} from '../../src/state/index.ts'
import { type Command, FileStateMachine, LmdbStateMachine } from '../../src/state/kv/index.ts'
import { type RaftEntry, RaftStorage } from '../../src/storage/raft/index.ts'
import type { SnapshotInfo } from '../../src/storage/snapshots/index.ts'
import { createSource, sha256Of } from '../support/byte-sources.ts'
import { eventually } from '../support/eventually.ts'
import { expectOwnMemory } from '../support/owned-memory.ts'
import { fastDirectory } from '../support/temporary-directory.ts'

/** Remembers each command with its position. The result of a command is its revision. */
class History implements StateMachine<string, number> {
  seen: CommittedCommand<string>[] = []

  get commands(): string[] {
    return this.seen.map(({ command }) => command)
  }

  applyBatch(commands: readonly CommittedCommand<string>[]): number[] | Promise<number[]> {
    this.seen.push(...commands)
    return commands.map(({ revision }) => revision)
  }

  snapshot(): MachineSnapshot {
    return { data: [Buffer.from(JSON.stringify(this.seen))] }
  }

  async restore(data: AsyncIterable<Uint8Array>): Promise<void> {
    this.seen = (await json(data)) as CommittedCommand<string>[]
  }
}

const at = (index: number, term = 1) => ({ index, term })
const config = { kind: 'config', data: Buffer.from('1,2') } as const
const members = (index: number) => ({ membership: { index, bytes: config.data } })

function openStorage(disk = new SimulatedDisk()) {
  const failpoints = new FailpointRegistry()
  const failures: FailureEvent[] = []
  const observer = { onFailure: (failure: FailureEvent) => void failures.push(failure) }
  const storage = RaftStorage.open('/node', {
    fileSystem: disk,
    create: true,
    segmentBytes: 65_536,
    failpoints,
    observer,
  })
  onTestFinished(() => storage.abort())
  return { disk, failpoints, failures, storage }
}

async function start(machine = new History(), disk = new SimulatedDisk()) {
  const opened = openStorage(disk)
  const { storage } = opened
  const { applier, recovery } = await Applier.open(storage, machine)
  /** Saves entries after the last one. A string stands for a command. */
  function append(...items: (string | Pick<RaftEntry, 'kind' | 'data'>)[]) {
    const entries = items.map((item, offset) => ({
      ...at(storage.log.lastIndex + 1 + offset),
      ...(typeof item === 'string' ? { kind: 'command', data: applier.encode(item).data } : item),
    }))
    storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 }, entries: entries as RaftEntry[] })
    return storage.log.lastLogId
  }
  return { ...opened, machine, applier, recovery, append }
}

/**
 * Returns the arguments of `installSnapshot`, for a snapshot of the entries a, b and a change of the members.
 */
async function leadersSnapshot(): Promise<[SnapshotInfo, Buffer]> {
  const { applier, storage, append } = await start()
  await applier.apply(append('a', 'b', config))
  const info = (await applier.compact(members(3))) as SnapshotInfo
  return [info, await buffer(storage.snapshots.open(info.id))]
}

describe('encode', () => {
  test('refuses a command that the key-value store could not apply', async () => {
    const { storage } = openStorage()
    const { applier } = await Applier.open(storage, new FileStateMachine(storage, { segmentBytes: 65_536 }))
    const put = { kind: 'put', key: Buffer.from('a'), value: Buffer.from('1'), ttlMs: '500' }
    expect(() => applier.encode(put as never)).toThrow(/ttlMs must be a number/)
    await applier.close()
  })

  test.each<[string, object]>([
    ['cannot encode it', { encode: () => JSON.parse('') }],
    ['cannot decode it', { decode: (bytes: Uint8Array) => JSON.parse(bytes.toString()) }],
    ['returns a string', { encode: JSON.stringify }],
    ['returns a promise', { decode: async () => 'a' }],
    ['returns more than an entry can hold', { encode: () => Buffer.allocUnsafeSlow(256 * 2 ** 20 - 35) }],
  ])('refuses a command if the codec %s', async (_, bug) => {
    const codec = { encode: (text: string) => Buffer.from(JSON.stringify(text)), decode: () => 'a', ...bug }
    const { applier } = await start(Object.assign(new History(), { codec }))
    expect(() => applier.encode('a')).toThrow(expect.objectContaining({ code: 'HOLDFAST_INVALID_ARGUMENT' }))
  })
})

test('keys expire on time after a command from the future', async () => {
  vi.useFakeTimers({ toFake: ['Date', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const { storage } = openStorage()
  const machine = new FileStateMachine(storage, { segmentBytes: 65_536 })
  await using applier = (await Applier.open(storage, machine)).applier
  const key = Buffer.from('lease')
  const lease = { kind: 'put', key, value: key, ttlMs: 1000 } as const
  async function commit(command: Command, time?: number) {
    const entry = {
      ...at(storage.log.lastIndex + 1),
      kind: 'command',
      data: applier.encode(command, { time }).data,
    } as const
    await storage.save({ hardState: { currentTerm: 1, votedFor: 1 }, entries: [entry] })
    await applier.apply(entry)
  }
  /** Does what the leader's timer does, and returns whether the lease is still held. */
  async function wait(durationMs: number) {
    vi.advanceTimersByTime(durationMs)
    if ((machine.nextDeadline() ?? Number.POSITIVE_INFINITY) <= applier.now()) await commit({ kind: 'noop' })
    return machine.get(key) !== undefined
  }

  await commit(lease)
  await commit({ kind: 'noop' }, Date.now() + 365 * 86_400_000)
  expect(await wait(0)).toBe(false)
  await commit(lease)
  expect([await wait(999), await wait(1)]).toEqual([true, false])
})

test('the data from encode, and each command that a machine gets, owns its memory', async () => {
  const { storage } = openStorage()
  const received: Uint8Array[] = []
  const { applier } = await Applier.open<Uint8Array, number>(storage, {
    codec: bytesCodec,
    applyBatch: (commands) => commands.map(({ command }) => received.push(command)),
    snapshot: () => ({ data: Buffer.alloc(0) }),
    restore() {},
  })
  const encoded = [1, 2, 5000].map((bytes) => applier.encode(Buffer.alloc(bytes)).data)
  const entries = encoded.map((data, offset) => ({ ...at(offset + 1), kind: 'command', data }) as const)
  await storage.save({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
  expect(await applier.apply(at(3))).toHaveLength(3)
  expectOwnMemory([...encoded, ...received])
})

describe('apply', () => {
  test('gives commands a revision and a time that never decreases, and passes over all other entries', async () => {
    const { applier, machine, append } = await start()
    const command = (text: string, time: number) =>
      ({ kind: 'command', data: applier.encode(text, { time }).data }) as const
    const last = append(
      command('a', 50),
      { kind: 'noop' },
      config,
      { kind: 'command', data: Buffer.alloc(0) },
      command('b', 40),
      command('c', 60),
    )
    await applier.apply(last)
    expect(machine.seen).toEqual([
      { ...at(1), time: 50, revision: 1, version: 1, command: 'a' },
      { ...at(5), time: 50, revision: 2, version: 1, command: 'b' },
      { ...at(6), time: 60, revision: 3, version: 1, command: 'c' },
    ])
  })

  test('applies each entry once and in order, in batches, whatever the order of the calls', async () => {
    const { applier, machine, append } = await start()
    const texts = Array.from({ length: 300 }, (_, number) => `${number}`.padEnd(3000))
    append(...texts)
    const results = await Promise.all([200, 100, 300, 300].map((index) => applier.apply(at(index))))
    expect(results.map(({ length }) => length)).toEqual([200, 0, 100, 0])
    expect(machine.commands).toEqual(texts)
  })

  test('returns a result only to the applier that has encoded the command, also after a restart', async () => {
    const before = await start()
    const old = before.applier.encode('before')
    before.append({ kind: 'command', data: old.data })
    const { applier, append } = await start(new History(), before.disk.crash())
    const { id, data } = applier.encode('after')
    expect(await applier.apply(append({ kind: 'command', data }))).toEqual([{ ...at(2), id, result: 2 }])
    expect(new Set([old.id, id, applier.encode('after').id]).size).toBe(3)
  })

  test('gives a machine no memory that it shares with another machine', async () => {
    const buffers = new Set<ArrayBufferLike>()
    const codec = {
      encode: () => Buffer.alloc(1),
      decode: ({ buffer }: Uint8Array) => `${buffers.add(buffer).size}`,
    }
    const nodes = [
      await start(Object.assign(new History(), { codec })),
      await start(Object.assign(new History(), { codec })),
    ]
    for (const { append } of nodes) append('a')
    buffers.clear()
    for (const { applier } of nodes) await applier.apply(at(1))
    expect(buffers.size).toBe(2)
  })

  test('refuses an entry that is conflicting or not saved, and stays usable', async () => {
    const { applier, machine, storage, append } = await start()
    append('first', 'stale')
    for (const committed of [at(2, 2), at(3), 2])
      await expect(applier.apply(committed as never)).rejects.toMatchObject({ argument: 'committed' })
    const entry = { ...at(2, 2), kind: 'command', data: applier.encode('committed').data } as const
    await Promise.all([
      storage.save({ hardState: { currentTerm: 2, votedFor: 1 }, entries: [entry] }),
      applier.apply(entry),
    ])
    expect(machine.commands).toEqual(['first', 'committed'])
  })

  test('keeps the engine from replacing an entry that it has called committed', async () => {
    const { applier, storage, append } = await start()
    await applier.apply(append('a'))
    const entries = [{ ...at(1, 2), kind: 'noop' }] as const
    await expect(storage.save({ hardState: { currentTerm: 2, votedFor: 1 }, entries })).rejects.toThrow(
      /is committed/,
    )
    expect(() => storage.log.truncateSync(1)).toThrow(/is committed/)

    const leader = await start()
    await leader.storage.save({ hardState: { currentTerm: 2, votedFor: 1 }, entries })
    await leader.applier.apply(at(1, 2))
    const info = (await leader.applier.compact()) as SnapshotInfo
    await expect(storage.installSnapshot(info, leader.storage.snapshots.open(info.id))).rejects.toThrow(
      /is committed/,
    )
    // The refusal precedes the transfer. After a crash, a published snapshot would replace the log.
    expect(storage.hardState).toMatchObject({ currentTerm: 1, votedFor: 1 })
    expect(storage.snapshots.list()).toEqual([])
  })

  test.each<[string, Partial<History>, RegExp]>([
    ['throws', { applyBatch: () => JSON.parse('') }, /JSON/],
    ['returns no results', { applyBatch: () => [] }, /an array of 1 results/],
    [
      'does not await its results',
      { applyBatch: () => [Promise.reject(new Error('Late'))] as never },
      /has awaited/,
    ],
  ])('stops for good, and reports that once, if the machine %s', async (_, bug, message) => {
    const { applier, append, failures } = await start(Object.assign(new History(), bug))
    const error = await applier.apply(append('a')).catch((caught) => caught)
    expect(error.message).toMatch(message)
    await expect(applier.apply(at(1))).rejects.toBe(error)
    await expect(applier.compact()).rejects.toBe(error)
    expect(failures).toMatchObject([{ operation: 'apply', error }])
  })

  test('keeps a command that no applier has encoded out of the log, and stops at one that is already there', async () => {
    const entry = {
      ...at(1),
      kind: 'command',
      data: Buffer.from('a command that is longer than the header'),
    } as const
    const { append } = await start()
    for (const data of [entry.data, Uint8Array.of(0xfc, 1, 2)])
      expect(() => append({ ...entry, data })).toThrow(/encode\(\)/)
    expect(() => append({ ...entry, data: { id: '', data: entry.data } as never })).toThrow(/a Uint8Array/)
    const { storage, disk } = openStorage()
    storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 }, entries: [entry] })
    const { applier } = await start(new History(), disk.crash())
    await expect(applier.apply(entry)).rejects.toThrow(/encode\(\)/)
  })

  test('stops at an entry of a newer release', async () => {
    const { applier, append } = await start()
    const newer = applier.encode('a').data.fill(2, 1, 2)
    await expect(applier.apply(append({ kind: 'command', data: newer }))).rejects.toThrow(FormatVersionError)
  })

  test('points to the codec if that cannot decode an earlier command', async () => {
    const before = await start()
    before.append('a')
    const codec = { encode: () => Buffer.alloc(0), decode: () => JSON.parse('') }
    const { applier } = await start(Object.assign(new History(), { codec }), before.disk.crash())
    await expect(applier.apply(at(1))).rejects.toThrow(/entry 1 .* Check the codec/)
  })

  test('restores an installed snapshot before the entries after it', async () => {
    const { applier, machine, storage, append } = await start()
    await storage.installSnapshot(...(await leadersSnapshot()))
    expect(await applier.compact(members(0))).toBeUndefined()
    expect(await applier.apply(append('c'))).toMatchObject([{ index: 4, result: 3 }])
    expect(machine.commands).toEqual(['a', 'b', 'c'])
  })

  test.each<[string, Partial<SnapshotInfo>]>([
    ["the leader's term in place of its own", { term: 2 }],
    ['another index', { index: 4 }],
    ['no members', { membership: undefined }],
    ['empty members', { membership: new Uint8Array() }],
  ])('keeps a snapshot with %s from being installed', async (_, slip) => {
    const { storage } = await start()
    const [info, data] = await leadersSnapshot()
    await expect(storage.installSnapshot({ ...info, ...slip }, data)).rejects.toMatchObject({
      kind: 'mismatch',
    })
    expect([storage.log.lastIndex, storage.snapshots.list()]).toEqual([0, []])
  })

  test('stops if the machine returns from a restore before it has read the snapshot', async () => {
    const restore = (data: AsyncIterable<Uint8Array>) => void buffer(data).catch(() => undefined)
    const { applier, storage } = await start(Object.assign(new History(), { restore }))
    await storage.installSnapshot(...(await leadersSnapshot()))
    await expect(applier.apply(at(3))).rejects.toMatchObject({ argument: 'machine.restore' })
  })

  test('accepts a restore that stops after the last byte, without asking for the end', async () => {
    const restore = async (data: AsyncIterable<Uint8Array>) => {
      for await (const _chunk of data) break
    }
    const { applier, storage } = await start(Object.assign(new History(), { restore }))
    await storage.installSnapshot(...(await leadersSnapshot()))
    expect(await applier.apply(at(3))).toEqual([])
  })

  test('reports the I/O error with which the installed snapshot was last read, and not a gap', async () => {
    const { applier, storage, disk } = await start()
    const installed = await storage.installSnapshot(...(await leadersSnapshot()))
    disk.onCall = ({ syscall, path }) =>
      syscall === 'read' && path.endsWith('/data') ? { kind: 'error', code: 'EIO' } : undefined
    await expect(storage.snapshots.verify(`${installed?.id}`)).rejects.toThrow()
    await expect(applier.apply(at(3))).rejects.toMatchObject({ code: 'HOLDFAST_READ_FAILED' })
  })

  test('notices a corrupt snapshot although the machine swallows the error', async () => {
    const restore = (data: AsyncIterable<Uint8Array>) => buffer(data).catch(() => undefined)
    const leader = await start()
    await leader.applier.apply(leader.append('x'.repeat(2_000_000)))
    const info = (await leader.applier.compact()) as SnapshotInfo
    const { applier, storage, disk } = await start(Object.assign(new History(), { restore }))
    const installed = await storage.installSnapshot(info, leader.storage.snapshots.open(info.id))
    disk.flipBit(`/node/snapshots/${installed?.id}/data`, 1000)
    await expect(applier.apply(info)).rejects.toMatchObject({ kind: 'corrupt' })
  })
})

describe('compact', () => {
  /** Each reads `lines` as late as it can, as a program does that streams its state. */
  const streams: Record<string, (lines: () => Generator<Uint8Array>) => ByteSource> = {
    'a generator': (lines) => lines(),
    'an async generator': async function* (lines) {
      yield* lines()
    },
    'a Node stream': (lines) => Readable.from(lines()),
    'a Web stream': (lines) => Readable.toWeb(Readable.from(lines())),
  }
  const sources: [
    name: string,
    blocks: boolean,
    capture: (lines: () => Generator<Uint8Array>) => MachineSnapshot,
  ][] = [
    ...Object.entries(streams).map(([name, stream]): (typeof sources)[number] => [
      name,
      true,
      (lines) => ({ data: stream(lines) }),
    ]),
    ['bytes', false, (lines) => ({ data: Buffer.concat([...lines()]) })],
    ['an array', false, (lines) => ({ data: [...lines()] })],
    ['a pinned iterator', false, (lines) => ({ data: [...lines()].values(), isPinned: true })],
  ]

  test.each(sources)(
    'applies no command twice with %s, which blocks apply: %s',
    async (_, blocks, capture) => {
      function createMachine() {
        const machine = new History()
        // Together they are larger than what a stream reads ahead.
        function* lines() {
          for (const seen of machine.seen) yield Buffer.from(`${JSON.stringify(seen)}\n`.padStart(100_000))
        }
        const restore = async (data: AsyncIterable<Uint8Array>) => {
          machine.seen = (await text(data))
            .trim()
            .split('\n')
            .map((line) => JSON.parse(line))
        }
        return Object.assign(machine, { snapshot: () => capture(lines), restore })
      }
      const { applier, append, failpoints, disk, machine } = await start(createMachine())
      const commands = Array.from({ length: 60 }, (_, index) => `${index}`)
      append(...commands)
      failpoints.arm('snapshot.write', 'pause')
      const calls = [applier.apply(at(59)), applier.compact()] as const
      await failpoints.whenHeld('snapshot.write')
      const later = applier.apply(at(60))
      await disk.idle()
      const countWhileHeld = machine.commands.length
      failpoints.disarm('snapshot.write')
      expect((await Promise.all([...calls, later]))[1]).toMatchObject(at(59))

      const restarted = await start(createMachine(), disk.crash())
      await restarted.applier.apply(at(60))
      expect([restarted.machine.commands, countWhileHeld]).toEqual([commands, blocks ? 59 : 60])
    },
  )

  test('releases an image that has no data', async () => {
    let releases = 0
    const snapshot = () => ({ bytes: Buffer.alloc(1), release: () => void releases++ })
    const { applier } = await start(Object.assign(new History(), { snapshot }))
    await expect(applier.compact()).rejects.toMatchObject({ argument: 'machine.snapshot()' })
    expect(releases).toBe(1)
  })

  test('accepts only the members that hold at the captured position', async () => {
    const { applier, append } = await start()
    append('a', config, 'b', 'c', config, 'd')
    await applier.apply(at(3))
    for (const options of [{}, members(1), members(5), members(6), members(7), { membership: config.data }])
      await expect(applier.compact(options as never)).rejects.toMatchObject({
        argument: expect.stringMatching(/^membership/),
      })
    expect(await applier.compact(members(4))).toMatchObject({
      index: 3,
      membership: new Uint8Array(config.data),
    })
    await applier.apply(at(4))
    expect(await applier.compact(members(2))).toMatchObject({ index: 4 })
  })

  test.each([
    ['a change that is then dropped', config, { kind: 'noop' }],
    ['a change that is then replaced by another', config, config],
    ['an entry that is then replaced by a change', { kind: 'noop' }, config],
  ] as const)('refuses the members of %s while the call waits', async (_, uncommitted, committed) => {
    const { applier, storage, append, failpoints } = await start()
    append(config, uncommitted)
    await applier.apply(at(1))
    failpoints.arm('snapshot.write', 'pause')
    const calls = Promise.allSettled([applier.compact(members(1)), applier.compact(members(2))])
    await failpoints.whenHeld('snapshot.write')
    await storage.save({
      hardState: { currentTerm: 2, votedFor: 2 },
      entries: [{ ...at(2, 2), ...committed }],
    })
    await applier.apply(at(2, 2))
    failpoints.disarm('snapshot.write')
    expect(await calls).toMatchObject([{ value: at(1) }, { reason: { argument: 'membership' } }])
    expect(await applier.compact(members(2))).toMatchObject(at(2, 2))
  })

  test('accepts the members of an entry that it has restored at its start, and then purges', async () => {
    const before = await start()
    await before.applier.apply(before.append(config, 'a'))
    await before.applier.compact(members(1))
    await before.applier.close()
    const { applier, append } = await start(new History(), before.disk)
    const calls = [applier.apply(append('b')), applier.compact(members(1)), applier.compact(members(1))]
    expect(await Promise.all(calls)).toMatchObject([[at(3)], at(3), undefined])
  })

  test('knows of a change of the members that lies within a restored snapshot', async () => {
    const { applier, storage, append } = await start()
    await storage.installSnapshot(...(await leadersSnapshot()))
    await applier.apply(append('c'))
    await expect(applier.compact(members(2))).rejects.toThrow(/entry 3 changes the members/)
  })

  test('releases the image and closes its data however it ends, and reports a failure once', async () => {
    const sources = [
      createSource('an iterator', ['[]']),
      createSource('an iterator', ['['], new Error('A bug')),
      createSource('a Node stream', ['['], 'stalls'),
    ]
    let [taken, released] = [0, 0]
    const snapshot = () => ({ data: sources[taken++]?.data as never, release: () => void released++ })
    const { applier, append, failpoints, failures } = await start(Object.assign(new History(), { snapshot }))
    await applier.apply(append('a'))
    failpoints.arm('snapshot.create', '1*return(ENOSPC)')
    await expect(applier.compact()).rejects.toMatchObject({ reason: 'no_space' })
    await expect(applier.compact()).rejects.toThrow('A bug')
    const stalled = applier.compact().catch((error) => error)
    await sources[2]?.drained
    await applier.close()
    expect([released, sources.map(({ isClosed }) => isClosed())]).toEqual([3, [true, true, true]])
    expect(await stalled).toMatchObject({ kind: 'closed' })
    expect(failures.map(({ reason }) => reason)).toEqual(['no_space', 'other'])
  })

  test('holds up neither a restore nor an entry while it waits behind a stalled transfer', async () => {
    const machine = new History()
    const snapshot = () => ({ data: [Buffer.from(JSON.stringify(machine.seen))].values() })
    const { applier, storage, append } = await start(Object.assign(machine, { snapshot }))
    const [info, data] = await leadersSnapshot()
    const [transfer, impatient] = [new AbortController(), new AbortController()]
    const stalled = createSource('a Node stream', [], 'stalls')
    const calls = Promise.allSettled([
      storage.installSnapshot(info, data),
      storage.installSnapshot({ ...info, index: 9 }, stalled.data, { signal: transfer.signal }),
    ])
    await eventually(() => expect(storage.log.lastIndex).toBe(3))
    const compaction = applier.compact(members(3))
    const cancelled = applier.compact({ ...members(3), signal: impatient.signal })
    impatient.abort()
    await expect(cancelled).rejects.toBe(impatient.signal.reason)
    await applier.apply(append('c'))
    transfer.abort()
    await calls
    expect(await compaction).toMatchObject(at(4))
  })

  test('refuses an iterator that is used up, and copies an array of chunks', async () => {
    const live = Buffer.from('1')
    const images = [[].values(), [live]]
    const snapshot = () => ({ data: images.shift() as never })
    const { applier, storage, failpoints } = await start(Object.assign(new History(), { snapshot }))
    await expect(applier.compact()).rejects.toMatchObject({ argument: 'data' })
    failpoints.arm('snapshot.create', () => void live.fill('2'))
    const info = await applier.compact()
    expect(`${await buffer(storage.snapshots.open(`${info?.id}`))}`.at(-1)).toBe('1')
  })

  test('keeps its outcome if the release of the image fails', async () => {
    const snapshot = () => ({ data: [new Uint8Array()], release: () => Promise.reject(new Error('A bug')) })
    const { applier, failures } = await start(Object.assign(new History(), { snapshot }))
    expect(await applier.compact()).toMatchObject({ index: 0 })
    expect(failures).toMatchObject([{ operation: 'clean_up' }])
  })

  test('is the only way to take a snapshot of its storage', async () => {
    const { storage, append } = await start()
    const [last, data] = [append('a'), Buffer.alloc(100)]
    await expect(storage.compact(last, data)).rejects.toThrow(/compact\(\) of an Applier/)
    await expect(storage.snapshots.write(last, data)).rejects.toThrow(/compact\(\) of an Applier/)
    expect(storage.snapshots.list()).toEqual([])
  })
})

describe('open', () => {
  test('restores a snapshot whose installation was the last thing before a crash', async () => {
    const { storage, disk } = await start()
    await storage.installSnapshot(...(await leadersSnapshot()))
    const { machine, applier, recovery } = await start(new History(), disk.crash())
    expect([machine.commands, applier.applied.revision]).toEqual([['a', 'b'], 2])
    expect(recovery).toMatchObject({ applied: at(3), membership: new Uint8Array(config.data) })
  })

  test('verifies the newest snapshot although the state on disk is past it, and falls back on the previous', async () => {
    const before = await start()
    for (const command of ['a', 'b']) {
      await before.applier.apply(before.append(command))
      await before.applier.compact()
    }
    before.append('c')
    const [newest] = before.storage.snapshots.list()
    const crashed = before.disk.crash()
    crashed.flipBit(`/node/snapshots/${newest?.id}/data`, 100)
    const disk = { open: () => ({ ...at(3), time: 0 }), flush() {}, close() {} }
    const { applier, machine, recovery } = await start(Object.assign(new History(), { disk }), crashed)
    expect(recovery).toMatchObject({ applied: at(1), unusable: [{ id: newest?.id }] })
    expect([applier.applied.revision, machine.commands]).toEqual([3, []])
  })

  test('refuses a machine in memory that would apply its entries again', async () => {
    const { applier, machine, disk, append } = await start()
    await applier.apply(append('a'))
    await expect(start(machine)).rejects.toThrow(/another Applier has it/)
    await applier.close()
    await expect(start(machine, disk.crash())).rejects.toThrow(/a second time/)
  })

  test('can be repeated with a machine that a failed open has not changed', async () => {
    const [machine, { storage }] = [new History(), openStorage()]
    storage.close()
    await expect(Applier.open(storage, machine)).rejects.toThrow(ClosedError)
    expect((await start(machine)).applier.applied).toMatchObject(at(0, 0))
  })

  test('refuses a second owner of the storage, and leaves the first running', async () => {
    const { storage, applier, append } = await start()
    await expect(Applier.open(storage, new History())).rejects.toMatchObject({ argument: 'storage' })
    expect(() => storage.attachStateMachine({ durableApplied: () => at(9) })).toThrow(/has an Applier/)
    expect(await applier.apply(append('a'))).toHaveLength(1)

    const attached = openStorage().storage
    attached.attachStateMachine({ durableApplied: () => at(0, 0) })
    await expect(Applier.open(attached, new History())).rejects.toMatchObject({ argument: 'storage' })
  })

  test.each<[string, object]>([
    ['machine.restore', { restore: undefined }],
    ['machine.codec', { codec: {} }],
    ['machine.disk.open()', { disk: { open() {}, close() {} } }],
    ['machine.disk.close', { disk: { open() {} } }],
    ['machine.minVersion', { minVersion: 2 }],
  ])('refuses an invalid %s', async (argument, fields) => {
    await expect(start(Object.assign(new History(), fields))).rejects.toMatchObject({ argument })
  })

  test('closes both if the machine is ahead of the log', async () => {
    const { storage, failures } = openStorage()
    let closes = 0
    const disk = { open: () => ({ ...at(1), time: 0 }), flush() {}, close: () => void closes++ }
    await expect(Applier.open(storage, Object.assign(new History(), { disk }))).rejects.toMatchObject({
      kind: 'ahead',
    })
    expect(() => storage.log.lastIndex).toThrow(ClosedError)
    expect([closes, failures]).toMatchObject([1, [{ operation: 'open' }]])
  })

  test('advises discarding a corrupt state only if the snapshots and the log can rebuild it', async () => {
    const disk = {
      open: () => Promise.reject(new CorruptionError({ log: 'state' }, 'a row is damaged')),
      close() {},
      discard() {},
    }
    await expect(start(Object.assign(new History(), { disk }))).rejects.toThrow(
      /a row is damaged.*holdfast verify.*discard\(\)/,
    )
    const node = await start()
    await node.applier.apply(node.append('a'))
    const only = await node.applier.compact({ keepPrevious: false })
    await node.applier.close()
    node.disk.flipBit(`/node/snapshots/${only?.id}/data`, 50)
    await expect(start(Object.assign(new History(), { disk }), node.disk)).rejects.toMatchObject({
      kind: 'gap',
    })
  })

  test('stops once the machine has found corruption in a read', async () => {
    let owner: MachineOwner | undefined
    const disk = {
      open(given: MachineOwner) {
        owner = given
        return { ...at(0, 0), time: 0 }
      },
      flush() {},
      close() {},
    }
    const { applier, append, failures } = await start(Object.assign(new History(), { disk }))
    const error = new CorruptionError({ log: 'state' }, 'a row is damaged')
    owner?.onCorrupt?.(error)
    await expect(applier.apply(append('a'))).rejects.toBe(error)
    expect(failures).toMatchObject([{ error }])
  })
})

test('close waits for the batch that is running, and rejects the calls behind it', async () => {
  let finish = (_: number[]): void => undefined
  const running = new Promise<number[]>((resolve) => {
    finish = resolve
  })
  const applyBatch = () => {
    closing = applier.close()
    return running
  }
  const { applier, append } = await start(Object.assign(new History(), { applyBatch }))
  let closing: Promise<void> | undefined
  append('a', 'b')
  const outcomes = Promise.allSettled([applier.apply(at(1)), applier.apply(at(2))])
  finish([1])
  expect(await outcomes).toMatchObject([{ value: [{ result: 1 }] }, { reason: { code: 'HOLDFAST_CLOSED' } }])
  await Promise.all([closing, applier.close()])
})

describe.each(Object.entries({ FileStateMachine, LmdbStateMachine }))('%s on real files', (_, Machine) => {
  async function startNode(directory: string) {
    const storage = RaftStorage.open(directory, { create: true })
    const machine = new Machine(storage)
    const { applier, recovery } = await Applier.open(storage, machine)
    onTestFinished(() => applier.close())
    async function put(key: string, time: number, ttlMs?: number) {
      const { data } = applier.encode(
        { kind: 'put', key: Buffer.from(key), value: Buffer.from('v'), ttlMs },
        { time },
      )
      const entry = { ...at(storage.log.lastIndex + 1), kind: 'command', data } as const
      await storage.save({ hardState: { currentTerm: 1, votedFor: 1 }, entries: [entry] })
      await applier.apply(entry)
    }
    const keys = () =>
      machine.scan({ limit: 10 }).items.map(([key, { modRevision }]) => `${key}@${modRevision}`)
    return { storage, machine, applier, recovery, put, keys }
  }

  test('resumes from its own position, is restored when it is behind, and is rebuilt when it is discarded', async () => {
    const [leaders, followers] = [fastDirectory(), fastDirectory()]
    const first = await startNode(leaders)
    await first.put('a', 100)
    await first.put('lease', 200, 50)
    const info = (await first.applier.compact()) as SnapshotInfo
    await first.put('b', 240)
    await first.applier.close()

    const leader = await startNode(leaders)
    expect([leader.recovery.applied, leader.applier.applied]).toMatchObject([
      at(2),
      { ...at(3), time: 240, revision: 3 },
    ])
    await leader.put('c', 250)
    expect(leader.keys()).toEqual(['a@1', 'b@3', 'c@4'])

    const stopped = await startNode(followers)
    const data = await buffer(leader.storage.snapshots.open(info.id))
    await stopped.storage.installSnapshot({ ...at(2), sha256: sha256Of(data) }, data)
    await stopped.applier.close()
    const follower = await startNode(followers)
    await follower.put('b', 240)
    expect(follower.keys()).toEqual(['a@1', 'b@3', 'lease@2'])
    await follower.applier.close()

    await follower.machine.disk.discard?.()
    const rebuilt = await startNode(followers)
    await rebuilt.applier.apply(at(3))
    expect(rebuilt.keys()).toEqual(['a@1', 'b@3', 'lease@2'])
  })
})

describe('after a rejected replacement', () => {
  const hardState = { currentTerm: 2, votedFor: undefined }
  const entries = [{ ...at(2, 2), kind: 'noop' } as const]

  test('the stale entry is not applied, and the applier stays usable', async () => {
    const { applier, storage, failpoints, append } = await start()
    append('a', 'stale')
    failpoints.arm('log.commit.before', '1*return(ENOSPC)')
    await expect(storage.save({ hardState, entries })).rejects.toMatchObject({ reason: 'no_space' })
    await expect(applier.apply(at(2))).rejects.toThrow('entry 2 differs from that of the leader')
    await storage.save({ hardState, entries })
    expect(await applier.apply(at(2, 2))).toMatchObject([at(1)])
  })

  test('an entry that is already applied does not count as stale', async () => {
    const { applier, storage, append } = await start()
    await applier.apply(append('a', 'b'))
    await expect(storage.save({ hardState, entries })).rejects.toThrow('is committed')
    expect(await applier.apply(append('c'))).toMatchObject([at(3)])
  })
})
