/** The process that owns the stores of a large run. It answers each request with messages, and then `done`. */
import assert from 'node:assert/strict'
import { readdirSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import {
  bytesCodec,
  HoldfastError,
  LogNotFoundError,
  type LogOp,
  type LogStore,
  listSharedLogs,
  openLog,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
  WriteFailedError,
} from 'holdfast'
import { compareBytes } from 'holdfast/internal'
import { type BatchCommand, FileStateMachine, LmdbStateMachine } from 'holdfast/kv'
import { LmdbEnvironment, listLmdbLogs, openLmdbLogIn, removeLmdbLog } from 'holdfast/lmdb'
import { type PaxosOp, PaxosStorage } from 'holdfast/paxos'
import { open } from 'lmdb'
import { bytesOf, keyOf, keysAfter, keysOf, logAfter, type StoreKind, type Write } from './expected.ts'

/** The writes of a store, of which the first `acknowledged` must have survived. */
export interface History {
  readonly writes: Write[]
  acknowledged: number
}

export type Request =
  | { readonly kind: 'recover'; readonly histories: readonly (readonly [name: string, History])[] }
  | { readonly kind: 'write'; readonly writes: readonly (readonly [name: string, Write])[] }
  | { readonly kind: 'close' }

/** A write that is `visible` has been applied, and a later durable one includes it. */
export type Outcome = 'durable' | 'visible' | 'rejected' | 'failed'

export type Message =
  | { readonly kind: 'recovered'; readonly name: string; readonly writes: number }
  | { readonly kind: 'written'; readonly name: string; readonly outcome: Outcome; readonly error?: string }
  | { readonly kind: 'tree'; readonly levels: number }
  | { readonly kind: 'done' }

interface Stores {
  /** Opens and checks a store. Returns how many of its writes it holds. */
  recover(name: string, history: History): number | Promise<number>
  write(name: string, write: Write): Promise<Outcome>
  close(): void | Promise<void>
}

const [storeKind, directory, mode] = process.argv.slice(2) as [StoreKind, string, string]
const create = mode === 'create'
/** Blocks, so that a kill cannot lose an acknowledgement. */
const send = (message: Message): void => void writeSync(3, `${JSON.stringify(message)}\n`)

/** A log, as its engine uses it. */
interface Group {
  readonly log: LogStore
  /** Resolves once the write is durable. */
  write(write: Write): unknown
  hasVote(generation: number | undefined): boolean
  snapshot(): Uint8Array | undefined
}

const entriesOf = (name: string, { from, count, generation }: Write): Buffer[] =>
  Array.from({ length: count }, (_, at) => bytesOf(name, from + at, generation))

/** Compares a stored value with the one that the write of `generation` has set, if there was one. */
function isValueOf(name: string, generation: number | undefined, found: Uint8Array | undefined): boolean {
  return generation === undefined
    ? found === undefined
    : compareBytes(bytesOf(name, -1, generation), found ?? Buffer.of()) === 0
}

function plainGroup(name: string, log: LogStore): Group {
  const opsOf = (write: Write): LogOp[] => {
    const { kind, from, generation } = write
    const value = bytesOf(name, -1, generation)
    if (kind === 'vote') return [{ kind: 'setMeta', key: 'vote', value }]
    if (kind === 'trim') return [{ kind, upTo: from }]
    if (kind === 'compact')
      return [
        { kind: 'setMeta', key: 'snapshot', value },
        { kind: 'trim', upTo: from },
      ]
    const entries = entriesOf(name, write)
    return [kind === 'append' ? { kind, entries } : { kind: 'replaceSuffix', from, entries }]
  }
  return {
    log,
    write: (write) => log[write.isBlocking ? 'writeSync' : 'write'](opsOf(write)),
    hasVote: (generation) => isValueOf(name, generation, log.getMeta('vote')),
    snapshot: () => log.getMeta('snapshot'),
  }
}

/** Defers its trims and compactions. It is not strict, because the workload decides no entries. */
function paxosGroup(name: string, log: LogStore): Group {
  const storage = new PaxosStorage(
    { log },
    { entryCodec: bytesCodec, snapshotCodec: bytesCodec, strict: false },
  )
  const opsOf = (write: Write): PaxosOp<Uint8Array, Uint8Array>[] => {
    const { kind, from, generation } = write
    if (kind === 'vote')
      return [{ kind: 'setPromise', ballot: { configId: 1, n: generation, priority: 0, pid: 1 } }]
    if (kind === 'trim') return [{ kind, upTo: from }]
    if (kind !== 'compact') return [{ kind: 'appendOnPrefix', from, entries: entriesOf(name, write) }]
    return [
      { kind: 'setSnapshot', snapshot: bytesOf(name, -1, generation) },
      { kind: 'setCompactedIdx', index: from },
      { kind: 'trim', upTo: from },
    ]
  }
  return {
    log,
    async write(write) {
      const work = () => storage.writeAtomically(opsOf(write))
      await (write.isBlocking ? work() : storage.batch(work))
      // What has been accepted as deferred must not be refused now, because every later promise has to carry it.
      await storage.flush().catch((error) => {
        throw isRejection(error) ? new WriteFailedError({ ...error, inDoubt: true, cause: error }) : error
      })
    },
    hasVote: (generation) => storage.getPromise()?.n === generation,
    snapshot: () => storage.getSnapshot(),
  }
}

/** Describes how `group` differs from the result of `writes`, if it does. */
function findDifference(
  name: string,
  group: Group | undefined,
  writes: readonly Write[],
): string | undefined {
  const log = group?.log
  const state = logAfter(writes)
  const expected = state ? `entries ${state.first} to ${state.next}` : 'no log'
  const found = log ? `entries ${log.firstIndex} to ${log.nextIndex}` : 'no log'
  if (found !== expected) return `expected ${expected}, found ${found}`
  if (group === undefined || state === undefined) return undefined
  if (!group.hasVote(state.vote)) return 'the vote differs'
  if (!isValueOf(name, state.snapshot, group.snapshot())) return 'the snapshot differs'
  let end = state.next
  for (const { from, generation } of state.sources) {
    for (let index = Math.max(from, state.first); index < end; index++)
      if (compareBytes(bytesOf(name, index, generation), group.log.get(index) ?? Buffer.of()) !== 0)
        return `entry ${index} differs`
    end = Math.min(end, from)
  }
  return undefined
}

/** A directory with many logs. */
interface LogDirectory {
  open(name: string, options: { readonly create: boolean }): LogStore
  list?(): string[]
  remove?(name: string): void
  close?(): void
}

function openLogs(logDirectory: LogDirectory): Stores {
  const logs = new Map<string, Group>()
  const openOne = (name: string, options: { readonly create: boolean }): Group => {
    const log = logDirectory.open(name, options)
    const group = (name.startsWith('paxos') ? paxosGroup : plainGroup)(name, log)
    logs.set(name, group)
    return group
  }
  const listed = logDirectory.list && new Set(logDirectory.list())
  return {
    recover(name, { writes, acknowledged }) {
      try {
        openOne(name, { create: false })
      } catch (error) {
        if (!(error instanceof LogNotFoundError)) throw error
      }
      if (listed) assert.equal(listed.has(name), logs.has(name), `${name} is listed if it exists`)
      for (let count = writes.length; ; count--) {
        const difference = findDifference(name, logs.get(name), writes.slice(0, count))
        if (difference === undefined) return count
        assert(count > acknowledged, `${name} lost an acknowledged write: ${difference}`)
      }
    },
    async write(name, write) {
      const group = logs.get(name) ?? openOne(name, { create: write.kind === 'create' })
      if (write.kind === 'close' || write.kind === 'retire') {
        logs.delete(name)
        group.log.close()
        if (write.kind === 'retire') logDirectory.remove?.(name)
      } else if (write.kind !== 'create') await group.write(write)
      return 'durable'
    },
    close() {
      for (const { log } of logs.values()) log.close()
      logDirectory.close?.()
    },
  }
}

async function openState(store: FileStateMachine | LmdbStateMachine): Promise<Stores> {
  await store.start()
  return {
    recover(name, { writes, acknowledged }) {
      const count = store.applied().index
      assert(count >= acknowledged, `${name} has ${count} of ${acknowledged} acknowledged writes`)
      const generations = keysAfter(writes.slice(0, count))
      let number = -1
      const nextKey = (): number => {
        do number++
        while (generations[number] === 0)
        return number
      }
      for (let gte: Uint8Array | undefined = keyOf(0); gte !== undefined;) {
        const { items, next } = store.scan({ gte, limit: 1000 })
        for (const [key, { value }] of items)
          if (
            compareBytes(keyOf(nextKey()), key) !== 0 ||
            compareBytes(bytesOf(name, number, generations[number] ?? 0), value) !== 0
          )
            assert.fail(`${name} lost an acknowledged write: key ${number} differs`)
        gte = next
      }
      assert.equal(nextKey(), generations.length, `${name} lost its last keys`)
      return count
    },
    async write(name, write) {
      // Unlike `execute`, `applyBatch` leaves the flush to the background.
      const { index, revision } = store.applied()
      const after = (count: number) => ({ index: index + 1, term: 0, time: 0, revision: revision + count })
      const batch = keysOf(write).map(
        (number, at): BatchCommand => ({
          ...after(at + 1),
          command:
            write.kind === 'put'
              ? { kind: 'put', key: keyOf(number), value: bytesOf(name, number, write.generation) }
              : { kind: 'delete', key: keyOf(number) },
        }),
      )
      await store.applyBatch(batch, after(batch.length))
      if (!write.isBlocking) return 'visible'
      return await store.flush().then(
        () => 'durable',
        (error) => (isRejection(error) ? 'visible' : Promise.reject(error)),
      )
    },
    close: () => store.close(),
  }
}

function isRejection(error: unknown): boolean {
  return error instanceof WriteFailedError && error.reason === 'no_space' && !error.inDoubt
}

async function write(name: string, write: Write): Promise<void> {
  try {
    send({ kind: 'written', name, outcome: await stores.write(name, write) })
  } catch (error) {
    if (!(error instanceof HoldfastError) || error.reason === 'corrupt') throw error
    // A poisoned log may answer before the write that has poisoned it, and then only the cause says why.
    const description = error.reason === 'poisoned' ? `${error}. Cause: ${error.cause}` : String(error)
    send({ kind: 'written', name, outcome: isRejection(error) ? 'rejected' : 'failed', error: description })
  }
}

/** Asks LMDB itself for the depth of each tree. */
async function reportTrees(): Promise<void> {
  for (const file of readdirSync(directory, { recursive: true, encoding: 'utf8' })) {
    if (!file.endsWith('data.mdb')) continue
    const root = open({ path: join(directory, file, '..'), noSubdir: false, readOnly: true, maxDbs: 2000 })
    for (const name of [...root.getKeys()].filter((key) => typeof key === 'string')) {
      const { treeDepth } = root.openDB({ name }).getStats() as { readonly treeDepth: number }
      send({ kind: 'tree', levels: treeDepth })
    }
    await root.close()
  }
}

const openers = {
  'shared logs'() {
    const journal = SharedJournal.open(directory, { create })
    return openLogs({
      open: (name, options) => openSharedLog(journal, name, options),
      list: () => listSharedLogs(journal),
      remove: (name) => removeSharedLog(journal, name),
      close: () => journal.close(),
    })
  },
  'LMDB logs'() {
    const environment = LmdbEnvironment.open(directory, { create })
    return openLogs({
      open: (name, options) => openLmdbLogIn(environment, name, options),
      list: () => listLmdbLogs(environment),
      remove: (name) => removeLmdbLog(environment, name),
      close: () => environment.close(),
    })
  },
  journals: () => openLogs({ open: (name, options) => openLog(join(directory, name), options) }),
  'file state': () => openState(new FileStateMachine(directory, { create })),
  'LMDB state': () => openState(new LmdbStateMachine(directory, { create })),
}
const stores = await openers[storeKind]()

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line) as Request
  if (request.kind === 'recover')
    for (const [name, history] of request.histories)
      send({ kind: 'recovered', name, writes: await stores.recover(name, history) })
  else if (request.kind === 'write') await Promise.all(request.writes.map((pair) => write(...pair)))
  else {
    await stores.close()
    await reportTrees()
  }
  send({ kind: 'done' })
}
