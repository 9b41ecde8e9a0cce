// The worker for Holdfast's stores, the other databases for Node.js, and the floor. See logs.ts for its commands.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setImmediate as yieldToEventLoop } from 'node:timers/promises'
import { bytesCodec, SharedJournal } from 'holdfast'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn } from 'holdfast/lmdb'
import { PaxosStorage } from 'holdfast/paxos'
import { type RaftEntry, RaftStorage, SnapshotStore } from 'holdfast/raft'
import { openFloor } from './floor.ts'
import { isNodePeer, openNodePeer } from './node-peers.ts'

interface Store {
  save(after: number, count: number, data: Buffer, term: number): unknown
  purge(index: number): void
  read?(after: number, count: number): readonly unknown[] | Promise<readonly unknown[]>
  close(): unknown
}
type Request = Record<'ms' | 'calls' | 'entries' | 'purgeBytes' | 'groups', number> & { data: Buffer }
type Command = (request: Request) => unknown

const [kind, directory] = process.argv.slice(2) as [string, string]
const payload = randomBytes(4 * 2 ** 20)

function onRaft(storage: RaftStorage, method: 'save' | 'saveSync'): Store {
  let applied = { index: 0, term: 0 }
  storage.attachStateMachine({ durableApplied: () => applied })
  if (storage.hardState === undefined) storage.saveSync({ hardState: { currentTerm: 1e6, votedFor: 1 } })
  return {
    save(after, count, data, term) {
      const entries: RaftEntry[] = []
      for (let index = after + 1; index <= after + count; index++)
        entries.push({ index, term, kind: 'command', data })
      return storage[method]({ entries })
    },
    purge(index) {
      applied = { index, term: storage.log.term(index) }
      storage.log.purge(applied)
    },
    read: (after, count) => storage.log.entries(after + 1, after + 1 + count),
    close: () => storage.close(),
  }
}

const stores = {
  save: () => onRaft(RaftStorage.open(directory, { create: true }), 'save'),
  saveSync: () => onRaft(RaftStorage.open(directory, { create: true }), 'saveSync'),
  shared(): Store {
    const journal = SharedJournal.open(directory, { create: true })
    const store = onRaft(RaftStorage.openShared(journal, 'group', { create: true }), 'save')
    return { ...store, close: () => journal.close() }
  },
  LMDB() {
    const log = openLmdbLog(directory, { create: true })
    return onRaft(
      new RaftStorage({ log, snapshots: SnapshotStore.open(join(directory, 'snapshots')) }),
      'save',
    )
  },
  Paxos(): Store {
    const storage = PaxosStorage.open(directory, { create: true, entryCodec: bytesCodec })
    let applied = { upTo: 0 }
    storage.attachStateMachine({ durableApplied: () => applied })
    return {
      save: (after, count, data) =>
        storage.batch(() => storage.appendOnPrefix(after, new Array(count).fill(data))),
      purge(index) {
        applied = { upTo: index }
        storage.setDecidedIdx(index)
        storage.setCompactedIdx(index)
        storage.trim(index)
      },
      read: (after, count) => storage.getEntries(after, after + count),
      close: () => storage.close(),
    }
  },
  floor(): Store {
    const { write, close } = openFloor(directory)
    return { save: (_, count, data) => write(payload.subarray(0, count * data.length)), purge() {}, close }
  },
}

async function openStore(): Promise<Store> {
  if (!isNodePeer(kind)) return stores[kind as keyof typeof stores]()
  const { openLog, close } = await openNodePeer(kind, directory)
  return { ...(await openLog(0)), close }
}

/** Returns a promise only if the store's read does. */
function read(store: Store, after: number, count: number): unknown {
  const check = (entries: readonly unknown[] | undefined) => assert(entries?.length === count)
  const entries = store.read?.(after, count)
  return entries instanceof Promise ? entries.then(check) : check(entries)
}

let log: Store & { last: number; term: number; purgeIndex: number; unpurgedBytes: number }
let [random, position] = [1, 0]

const commands = {
  async open() {
    log = { ...(await openStore()), last: 0, term: 1, purgeIndex: 0, unpurgedBytes: 0 }
  },
  async reopen() {
    log = { ...log, ...(await openStore()) }
  },
  close: () => log.close(),
  save({ entries, data, purgeBytes }) {
    if (purgeBytes > 0 && log.unpurgedBytes >= purgeBytes) {
      log.purge(log.purgeIndex)
      log.purgeIndex = log.last
      log.unpurgedBytes = 0
    }
    log.unpurgedBytes += entries * data.length
    log.last += entries
    return log.save(log.last - entries, entries, data, log.term)
  },
  replace(request): unknown {
    log.last -= request.entries
    log.term += 1
    return commands.save({ ...request, entries: 1 })
  },
  scan({ entries }) {
    position = (position + entries) % log.last
    return read(log, position, entries)
  },
  get() {
    random = (random * 48271) % 2147483647
    return read(log, random % log.last, 1)
  },
} satisfies Record<string, Command>

let container: LmdbEnvironment | SharedJournal | undefined
let peer: Awaited<ReturnType<typeof openNodePeer>> | undefined
let groupLogs: Store[]
let groupLast: number
let steadyTurns = 0

function openGroup(name: string, create: boolean) {
  if (container === undefined) return RaftStorage.open(join(directory, name), { create })
  if (container instanceof SharedJournal) return RaftStorage.openShared(container, name, { create })
  const snapshots = SnapshotStore.open(join(directory, 'snapshots', name))
  return new RaftStorage({ log: openLmdbLogIn(container, name, { create }), snapshots })
}

const groupCommands: Record<string, Command> = {
  async open({ groups, entries }) {
    groupLast = entries
    if (isNodePeer(kind)) {
      peer = await openNodePeer(kind, directory)
      const { openLog } = peer
      const logs = await Promise.all(Array.from({ length: groups }, (_, group) => openLog(group)))
      for (const { lastIndex } of logs) assert.equal(lastIndex, entries)
      groupLogs = logs
      return
    }
    const create = entries === 0
    if (kind === 'LMDB') container = LmdbEnvironment.open(join(directory, 'logs'), { create })
    if (kind === 'shared') container = SharedJournal.open(join(directory, 'logs'), { create })
    groupLogs = Array.from({ length: groups }, (_, group) => {
      const storage = openGroup(`group-${group}`, create)
      assert.equal(storage.durable.index, entries)
      return onRaft(storage, 'save')
    })
  },
  close() {
    for (const log of groupLogs) log.close()
    container?.close()
    return peer?.close()
  },
  async save({ entries, data }) {
    // Otherwise the end of one turn and the start of the next would count as one stall.
    await yieldToEventLoop()
    await Promise.all(groupLogs.map((log) => log.save(groupLast, entries, data, 1)))
    groupLast += entries
  },
  async scan({ entries }) {
    for (const log of groupLogs)
      for (let after = 0; after < groupLast; after += entries) await read(log, after, entries)
  },
  async steady({ entries, data }) {
    await yieldToEventLoop()
    const turn = steadyTurns++
    const saves = groupLogs.map((log, group) => {
      if (group % 10 === 0)
        return (
          turn % 20 === (group / 10) % 20 &&
          log.save(groupLast + Math.floor(turn / 20) * entries, entries, data, 1)
        )
      const last = groupLast + turn * entries
      if (turn % 10 === group % 10) log.purge(last - 100)
      return log.save(last, entries, data, 1)
    })
    await Promise.all(saves)
  },
}

/** Starts a 1 ms timer. The returned function stops it, and returns its longest interval in ms. */
function watchStalls() {
  let [longestMs, tickedAt] = [0, performance.now()]
  const tick = () => {
    const now = performance.now()
    longestMs = Math.max(longestMs, now - tickedAt)
    tickedAt = now
  }
  const timer = setInterval(tick, 1)
  return () => {
    clearInterval(timer)
    tick()
    return longestMs
  }
}

async function repeat(command: Command, request: Request) {
  const times: number[] = []
  let now = performance.now()
  for (let yieldedAt = now, end = now + request.ms; times.length < request.calls && now < end;) {
    const result = command(request)
    if (result !== undefined) await result
    // A real program also lets the event loop run between blocking calls. The time counts.
    else if (now - yieldedAt > 1) yieldedAt = await yieldToEventLoop(now)
    const startedAt = now
    now = performance.now()
    times.push(now - startedAt)
  }
  return times
}

for await (const line of createInterface({ input: process.stdin })) {
  const [name = '', ...numbers] = line.split(' ')
  const [ms = 0, calls = 0, entries = 0, bytes, writers = 0, purgeBytes = 0, groups = 0] = numbers.map(Number)
  const request = { ms, calls, entries, data: payload.subarray(0, bytes), purgeBytes, groups }
  const available: Record<string, Command> = groups > 0 ? groupCommands : commands
  const command = available[name] ?? assert.fail(`Unknown command "${name}"`)
  const stopWatching = groups > 0 ? watchStalls() : undefined
  const startedAt = performance.now()
  const times = await Promise.all(Array.from({ length: writers }, () => repeat(command, request)))
  const reply = { ms: performance.now() - startedAt, stallMs: stopWatching?.(), times: times.flat() }
  process.stdout.write(`${JSON.stringify(reply)}\n`)
}
