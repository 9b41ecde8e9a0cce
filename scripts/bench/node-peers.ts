// Raft logs as a Node programmer would build them on a general database, each in the obvious fast way.
//
// Every save is durable. All logs share one database, and the saves of one turn of the event loop share one
// transaction. As in Holdfast, a purge waits for the next save. A key consists of the number of a log and an index.
import { createRequire } from 'node:module'
import { join, resolve } from 'node:path'
import { setImmediate as yieldToEventLoop } from 'node:timers/promises'
import type Sqlite from 'better-sqlite3'
import { open as openLmdb } from 'lmdb'

/** The entries `[from, to)` of a log. */
interface Span {
  readonly log: number
  readonly from: number
  readonly to: number
}

type Change =
  | (Span & { readonly kind: 'purge' | 'truncate' })
  | (Span & { readonly kind: 'append'; readonly term: number; readonly data: Buffer })

interface Database {
  commit(changes: readonly Change[]): void | Promise<void>
  read(span: Span): readonly unknown[] | Promise<readonly unknown[]>
  /** Returns 0 for an empty log. */
  lastIndex(log: number): number | Promise<number>
  close(): unknown
}

/** The part of classic-level that is used here. Its own types are missing until the benchmark has installed it. */
interface Level {
  open(): Promise<void>
  batch(): {
    put(key: Buffer, value: Buffer): void
    del(key: Buffer): void
    write(options: object): Promise<void>
  }
  clear(range: object): Promise<void>
  getSync(key: Buffer): Buffer
  keys(range: object): { all(): Promise<Buffer[]> }
  values(range: object): { all(): Promise<Buffer[]> }
  close(): Promise<void>
}

const load = createRequire(resolve('scripts/bench/log-peers/node/package.json'))
const endIndex = 2 ** 32 - 1

function keyOf(log: number, index: number): Buffer {
  const key = Buffer.allocUnsafe(8)
  key.writeUInt32BE(index, key.writeUInt32BE(log))
  return key
}

function encode(term: number, data: Buffer): Buffer {
  const value = Buffer.allocUnsafe(8 + data.length)
  value.set(data, value.writeDoubleBE(term))
  return value
}

const decode = (value: Buffer) => ({ term: value.readDoubleBE(), data: value.subarray(8) })

const databases = {
  'better-sqlite3'(directory: string): Database {
    const database = new (load('better-sqlite3') as typeof Sqlite)(join(directory, 'log.db'))
    database.pragma('locking_mode = EXCLUSIVE')
    database.pragma('journal_mode = WAL')
    database.pragma('synchronous = FULL')
    database.exec('CREATE TABLE IF NOT EXISTS entries (id INTEGER PRIMARY KEY, term INTEGER, data BLOB)')
    const idsOf = ({ log, from, to }: Span) => [log * 2 ** 32 + from, log * 2 ** 32 + to] as const
    const insert = database.prepare('INSERT INTO entries VALUES (?, ?, ?)')
    const remove = database.prepare('DELETE FROM entries WHERE id >= ? AND id < ?')
    const select = database.prepare('SELECT term, data FROM entries WHERE id >= ? AND id < ?')
    const last = database.prepare('SELECT max(id) FROM entries WHERE id >= ? AND id < ?').pluck()
    return {
      commit: database.transaction((changes: readonly Change[]) => {
        for (const change of changes) {
          const [from, to] = idsOf(change)
          if (change.kind !== 'append') remove.run(from, to)
          else for (let id = from; id < to; id++) insert.run(id, change.term, change.data)
        }
      }),
      read: (span) => select.all(...idsOf(span)),
      lastIndex: (log) => Number(last.get(...idsOf({ log, from: 0, to: endIndex }))) % 2 ** 32,
      close: () => database.close(),
    }
  },

  async 'classic-level'(directory: string): Promise<Database> {
    const options = { keyEncoding: 'buffer', valueEncoding: 'buffer', compression: false }
    const database: Level = new (load('classic-level').ClassicLevel)(directory, options)
    await database.open()
    const rangeOf = ({ log, from, to }: Span) => ({ gte: keyOf(log, from), lt: keyOf(log, to) })
    return {
      async commit(changes) {
        const batch = database.batch()
        const purges: Promise<void>[] = []
        for (const change of changes)
          if (change.kind === 'purge') purges.push(database.clear(rangeOf(change)))
          else
            for (let index = change.from; index < change.to; index++)
              if (change.kind === 'append')
                batch.put(keyOf(change.log, index), encode(change.term, change.data))
              else batch.del(keyOf(change.log, index))
        if (purges.length > 0) await Promise.all(purges)
        await batch.write({ sync: true })
      },
      read(span) {
        if (span.to === span.from + 1) return [decode(database.getSync(keyOf(span.log, span.from)))]
        const values = database.values({ ...rangeOf(span), highWaterMarkBytes: 2 ** 20 })
        return values.all().then((all) => all.map(decode))
      },
      async lastIndex(log) {
        const [key] = await database
          .keys({ ...rangeOf({ log, from: 0, to: endIndex }), reverse: true, limit: 1 })
          .all()
        return key?.readUInt32BE(4) ?? 0
      },
      close: () => database.close(),
    }
  },

  'lmdb-js'(directory: string): Database {
    // With `overlappingSync`, which is the default, a transaction would return before it is durable.
    const options = { encoding: 'binary', keyEncoding: 'binary', overlappingSync: false } as const
    const database = openLmdb<Buffer, Buffer>(join(directory, 'log'), options)
    return {
      commit: (changes) =>
        database.transactionSync(() => {
          for (const change of changes)
            for (let index = change.from; index < change.to; index++)
              if (change.kind === 'append')
                database.putSync(keyOf(change.log, index), encode(change.term, change.data))
              else database.removeSync(keyOf(change.log, index))
        }),
      read({ log, from, to }) {
        if (to === from + 1) return [decode(database.getBinary(keyOf(log, from)) as Buffer)]
        return Array.from(database.getRange({ start: keyOf(log, from), end: keyOf(log, to) }), ({ value }) =>
          decode(value),
        )
      },
      lastIndex(log) {
        const [key] = database.getKeys({
          start: keyOf(log, endIndex),
          end: keyOf(log, 0),
          reverse: true,
          limit: 1,
        })
        return key?.readUInt32BE(4) ?? 0
      },
      close: () => database.close(),
    }
  },
}

export function isNodePeer(name: string): name is keyof typeof databases {
  return name in databases
}

export async function openNodePeer(name: keyof typeof databases, directory: string) {
  const database = await databases[name](directory)
  let waiting: Change[] = []
  let nextCommit: Promise<void> | undefined
  let lastCommit: Promise<void> | undefined

  async function commitWaiting(previous: Promise<void> | undefined): Promise<void> {
    await previous
    await yieldToEventLoop()
    const changes = waiting
    waiting = []
    nextCommit = undefined
    await database.commit(changes)
  }

  return {
    close: () => database.close(),
    /** No log that the benchmarks reopen has been purged. */
    async openLog(log: number) {
      let [first, last] = [1, await database.lastIndex(log)]
      return {
        lastIndex: last,
        save(after: number, count: number, data: Buffer, term: number): Promise<void> {
          if (after < last) waiting.push({ kind: 'truncate', log, from: after + 1, to: last + 1 })
          last = after + count
          waiting.push({ kind: 'append', log, from: after + 1, to: last + 1, term, data })
          nextCommit ??= commitWaiting(lastCommit)
          lastCommit = nextCommit
          return nextCommit
        },
        purge(index: number): void {
          if (index < first) return
          waiting.push({ kind: 'purge', log, from: first, to: index + 1 })
          first = index + 1
        },
        read: (after: number, count: number) =>
          database.read({ log, from: after + 1, to: after + 1 + count }),
        close() {},
      }
    },
  }
}
