/**
 * Enumerates the ways in which a call can overtake the background work of a journal. A random history rarely holds
 * such work, overtakes it, and fails halfway through.
 *
 *     background work    --+--+--+--X . . . . . . . . . . . . . . . +--+--    stopped at each system call in turn
 *     overtaking call               +--+--X--+                               failed at each system call in turn
 *     next owner                               +--+--+--+                    after a close or an abort
 *     power failures                                       ^             ^
 */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { DiskCall, DiskFault, SimulatedDisk } from '../../../src/api/disk.ts'
import {
  LogLockedError,
  type LogStore,
  openLog,
  openSharedLog,
  PoisonedError,
  SharedJournal,
  WriteFailedError,
} from '../../../src/api/holdfast.ts'
import { crc32 } from '../../../src/base/codec/index.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { effort, propertyParameters } from '../../support/property-parameters.ts'
import { casesToRun } from '../../support/repetitions.ts'

interface Store {
  readonly log: LogStore
  /** Opens another log of a shared journal. Its content is not checked. */
  neighbor?(): LogStore
  close(): void
  abort(): void
}

type Open = (fileSystem: SimulatedDisk) => Store

const options = { create: true, segmentBytes: 16_384 }
const journals: Record<string, Open> = {
  'a log'(fileSystem) {
    const log = openLog('/store', { ...options, fileSystem })
    return { log, close: () => log.close(), abort: () => log.abort() }
  },
  'a shared journal'(fileSystem) {
    const journal = SharedJournal.open('/store', { ...options, fileSystem })
    const open = (name: string) => openSharedLog(journal, name, { create: true })
    return {
      log: open('log'),
      neighbor: () => open('neighbor'),
      close: () => journal.close(),
      abort: () => journal.abort(),
    }
  },
}

type Op =
  | { readonly kind: 'setMeta'; readonly key: string; readonly value: Uint8Array }
  | { readonly kind: 'append'; readonly entries: [Uint8Array] }
  | { readonly kind: 'trim'; readonly upTo: number }

/** The checksum of each value and entry, by its key or index. */
type Content = { readonly nextIndex: number } & Readonly<Record<string, number>>

const keys = ['a', 'b', 'c', 'd', 'e', 'f', 'vote']

function applied(content: Content, op: Op): Content {
  const { nextIndex } = content
  if (op.kind === 'setMeta') return { ...content, [op.key]: crc32(op.value, 0) }
  if (op.kind === 'append')
    return { ...content, [nextIndex]: crc32(op.entries[0], 0), nextIndex: nextIndex + 1 }
  const kept = Object.entries(content).filter(([name]) => !(Number(name) < op.upTo))
  return { ...Object.fromEntries(kept), nextIndex }
}

function contentOf(log: LogStore): Content {
  const values = keys.map((key) => [key, log.getMeta(key)] as const)
  const entries = Array.from(log.entries(), ({ index, value }) => [index, value] as const)
  const checksums = [...values, ...entries].flatMap(([name, bytes]) =>
    bytes ? [[name, crc32(bytes, 0)]] : [],
  )
  return { ...Object.fromEntries(checksums), nextIndex: log.nextIndex }
}

/** Writes to a store, and knows which contents a crash may leave. */
class Node {
  readonly disk: SimulatedDisk
  readonly writes: Promise<void>[] = []
  store: Store
  readonly #open: Open
  /** The content after each write that has not been rejected. Those from `#durable` on may survive a crash. */
  readonly #contents: Content[]
  #durable = 0

  constructor(open: Open, disk: SimulatedDisk) {
    this.#open = open
    this.disk = disk
    this.store = open(disk)
    this.#contents = [contentOf(this.store.log)]
  }

  get #visible(): Content {
    return this.#contents.at(-1) as Content
  }

  set(method: 'write' | 'writeSync', key: string, bytes: number): void {
    this.#write(method, { kind: 'setMeta', key, value: this.#newValue(bytes) })
  }

  append(method: 'write' | 'writeSync', bytes: number): void {
    this.#write(method, { kind: 'append', entries: [this.#newValue(bytes)] })
  }

  trim(method: 'write' | 'writeSync'): void {
    this.#write(method, { kind: 'trim', upTo: this.#visible.nextIndex })
  }

  end(method: 'close' | 'abort'): void {
    try {
      this.store[method]()
    } catch (error) {
      assertWriteError(error)
    }
  }

  /** Returns false if the previous owner still has the lock. */
  reopen(): boolean {
    try {
      this.store = this.#open(this.disk)
    } catch (error) {
      if (error instanceof LogLockedError) return false
      throw error
    }
    this.#durable = this.#contents.push(this.#checked(this.store.log)) - 1
    return true
  }

  check(crashed: SimulatedDisk): void {
    const recovered = this.#open(crashed)
    this.#checked(recovered.log)
    recovered.abort()
  }

  #checked(log: LogStore): Content {
    const content = contentOf(log)
    expect(this.#contents.slice(this.#durable)).toContainEqual(content)
    return content
  }

  #newValue(bytes: number): Buffer {
    return Buffer.alloc(bytes, `${this.#visible.nextIndex} ${this.#contents.length} ${bytes};`)
  }

  #write(method: 'write' | 'writeSync', op: Op): void {
    const { log } = this.store
    const at = this.#contents.push(applied(this.#visible, op)) - 1
    const acknowledge = (): void => {
      this.#durable = Math.max(this.#durable, at)
    }
    try {
      if (method === 'writeSync') {
        log.writeSync([op])
        acknowledge()
      } else {
        log.stage([op])
        this.writes.push(log.flush().then(acknowledge, assertWriteError))
      }
    } catch (error) {
      assertWriteError(error)
      if (!(error instanceof WriteFailedError && error.inDoubt)) this.#contents.pop()
    }
  }
}

/** A failed assertion poisons the journal too, so look at the causes. */
function assertWriteError(error: unknown): void {
  if (!(error instanceof WriteFailedError || error instanceof PoisonedError)) throw error
  for (let cause: unknown = error; cause instanceof Error; cause = cause.cause)
    if (cause instanceof assert.AssertionError || cause instanceof TypeError) throw cause
}

interface Work {
  readonly needsNeighbor?: true
  /** Runs once. Every schedule starts from the disk that it leaves. */
  prepare?(node: Node): void
  start(node: Node): void
}

const works: Record<string, Work> = {
  'value files': {
    // The commits replace these files, so a commit that is acknowledged too early leaves no copy.
    prepare(node) {
      for (const key of 'ab') node.set('writeSync', key, 5000)
    },
    // More than are flushed at a time.
    start(node) {
      for (const key of 'abcdef') node.set('write', key, 6000)
    },
  },
  'a larger reserve': {
    start(node) {
      node.set('write', 'a', 5000)
      for (const key of 'bc') node.set('write', key, 4000)
    },
  },
  'new segments': {
    start(node) {
      for (const bytes of [20_000, 15_000]) node.append('write', bytes)
    },
  },
  'recycled segments': {
    start(node) {
      for (let count = 0; count < 3; count++) node.append('writeSync', 12_000)
      node.trim('writeSync')
      for (const bytes of [10, 12_000]) node.append('write', bytes)
    },
  },
  'the note of the durable end': { start: ({ disk }) => disk.advanceTime(500) },
  'a rewrite': {
    needsNeighbor: true,
    prepare(node) {
      const neighbor = node.store.neighbor?.()
      for (let count = 0; count < 4; count++) {
        node.append('writeSync', 100)
        neighbor?.writeSync([{ kind: 'append', entries: [Buffer.alloc(12_000)] }])
      }
    },
    start({ store, writes }) {
      const trim = store.neighbor?.().write([{ kind: 'trim', upTo: 4 }])
      if (trim) writes.push(trim.catch(assertWriteError))
    },
  },
}

/** Frees the tail, and fills another segment, which may get the tail's file. */
function recycleTail(node: Node): void {
  node.append('writeSync', 12_000)
  node.trim('writeSync')
  node.append('writeSync', 12_000)
  node.trim('writeSync')
  node.append('writeSync', 12_000)
}

const overtakers = {
  'a vote': (node) => node.set('writeSync', 'vote', 8),
  'a large value': (node) => node.set('writeSync', 'a', 5000),
  'appends and trims': recycleTail,
  close: (node) => node.end('close'),
  abort: (node) => node.end('abort'),
} satisfies Record<string, (node: Node) => void>

/** The error that a journal is likeliest to survive, because one that poisons it ends the overlap. */
function errorFor({ syscall }: DiskCall): DiskFault {
  const code = syscall === 'open' ? 'EMFILE' : ['write', 'rename'].includes(syscall) ? 'ENOSPC' : 'EIO'
  return { kind: 'error', code }
}

interface Schedule {
  readonly overtaker: keyof typeof overtakers
  /** The number of the background call that is overtaken. With 0, the background work has not begun. */
  readonly stop: number
  /** That call has not reached the disk yet, or it has and its outcome is still to be delivered. */
  readonly outcome: 'is held' | 'has succeeded' | 'has failed'
  /** The number of the overtaking system call that fails, or 0. */
  readonly failing: number
}

/** Returns the number of overtaking system calls, or `undefined` if the background work ended before the stop. */
async function run(node: Node, work: Work, schedule: Schedule): Promise<number | undefined> {
  const { overtaker, stop, outcome, failing } = schedule
  const { disk } = node
  let isClosed = overtaker === 'close' || overtaker === 'abort'
  let [backgroundCalls, overtakingCalls] = [0, 0]

  function overtake(): void {
    const calls: DiskCall[] = []
    disk.onCall = (call) => {
      // Each change to a file is preceded by a `stat` of the directory, whose failure has the same effect.
      if (call.syscall === 'stat' && call.path === '/store') return undefined
      return calls.push(call) === failing ? errorFor(call) : undefined
    }
    overtakers[overtaker](node)
    disk.onCall = undefined
    overtakingCalls = calls.length
    const failed = calls[failing - 1]
    if (!isClosed && failed?.syscall === 'fsync' && failed.path === '/store')
      assert(node.store.log.stats().isPoisoned, 'a failed flush of the directory is never retried')
    if (isClosed && node.reopen()) {
      isClosed = false
      node.set('writeSync', 'b', 5000)
      recycleTail(node)
    }
    node.check(disk.crash({ unsynced: 'lost' }))
  }

  await disk.idle()
  work.start(node)
  // The calls that open a file block, so they can only have failed.
  const stoppable = outcome === 'has failed' ? ['open', 'write', 'fsync'] : ['write', 'fsync']
  let overtaken: Promise<unknown> | undefined
  const overtakeNext = (): void => {
    overtaken = Promise.resolve().then(overtake)
    overtaken.catch(() => undefined) // It is awaited below.
  }
  if (stop === 0) overtakeNext()
  else
    disk.onCall = (call) => {
      if (!stoppable.includes(call.syscall) || ++backgroundCalls !== stop) return undefined
      overtakeNext()
      return outcome === 'is held' ? { kind: 'hang' } : outcome === 'has failed' ? errorFor(call) : undefined
    }
  await disk.idle()
  if (overtaken === undefined) return undefined
  await overtaken

  disk.resume()
  await Promise.all(node.writes)
  await disk.idle()
  if (isClosed) assert(node.reopen(), 'the lock is released once the I/O has ended')
  node.check(disk.crash({ unsynced: 'lost' }))
  // A late write that is not flushed shows only here.
  node.check(disk.kill())
  node.end('abort')
  await disk.idle()
  assert.equal(disk.openFiles, 0, 'no descriptor leaks')
  return overtakingCalls
}

async function enumerate(open: Open, work: Work, seed: number): Promise<void> {
  const first = new Node(open, modelDisk({ seed }))
  work.prepare?.(first)
  first.end('close')
  await first.disk.idle()
  const attempt = (schedule: Schedule) =>
    run(new Node(open, first.disk.kill()), work, schedule).catch((cause) => {
      throw new Error(`This schedule fails: ${JSON.stringify(schedule)}`, { cause })
    })
  for (const overtaker of Object.keys(overtakers) as Schedule['overtaker'][])
    for (const outcome of ['is held', 'has succeeded', 'has failed'] as const)
      for (let stop = outcome === 'is held' ? 0 : 1; ; stop++) {
        const calls = await attempt({ overtaker, stop, outcome, failing: 0 })
        assert(calls !== undefined || stop > 1, 'there is background work')
        if (calls === undefined) break
        // That overtaker has as many system calls as all others together, so only the full run fails them.
        if (outcome !== 'is held' || (overtaker === 'appends and trims' && effort <= 1)) continue
        for (let failing = 1; failing <= calls; failing++)
          await attempt({ overtaker, stop, outcome, failing })
      }
}

/** The longest works, each on one of the two journals. The other journal always runs that work. */
const repetitions = [
  'a log: value files',
  'a shared journal: new segments',
  'a shared journal: recycled segments',
]

describe.each(Object.entries(journals))('%s', (name, open) => {
  const possible = Object.entries(works).filter(([, work]) => !work.needsNeighbor || name !== 'a log')
  const chosen = casesToRun(possible, ([work]) => repetitions.includes(`${name}: ${work}`))
  test.each(chosen)('loses nothing when a call overtakes %s', async (_, work) => {
    // The seed only chooses between the rules of POSIX and those of Windows, so more runs would find nothing.
    const property = fc.property(fc.noShrink(fc.nat()), (seed) => enumerate(open, work, seed))
    await fc.assert(property, propertyParameters(0.1))
  })
})
