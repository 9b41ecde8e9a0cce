/**
 * Fails each memory allocation of a script in turn, and carries on as docs/errors.md says. The call must have
 * no effect or poison the store, and every acknowledged write must survive a crash and a close.
 */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import {
  type LogOp,
  type LogStore,
  listSharedLogs,
  openLog,
  openSharedLog,
  PoisonedError,
  removeSharedLog,
  SharedJournal,
  WriteFailedError,
} from '../../../src/api/holdfast.ts'
import { FileStateMachine, type KeyValueStore, LmdbStateMachine } from '../../../src/api/kv.ts'
import { openLmdbLog } from '../../../src/api/lmdb.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { crc32 } from '../../../src/base/codec/index.ts'
import { applyNext } from '../../support/apply-next.ts'
import { FailingAllocations } from '../../support/failing-allocations.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { fastDirectory, removeDirectory } from '../../support/temporary-directory.ts'

/** A directory on a simulated disk, or else on a real one. */
interface Place {
  readonly directory: string
  readonly disk?: SimulatedDisk
}

/** Resolves to `'deferred'` if the write is not durable yet. */
type Step<Store> = (store: Store, place: Place) => unknown

interface Script<Store> {
  readonly isOnRealDisk?: true
  open(place: Place): Store | Promise<Store>
  /** Returns all that the store holds. */
  contentOf(store: Store): unknown
  readonly steps: readonly Step<Store>[]
}

interface Closable {
  close(): unknown
}

function crash({ directory, disk }: Place): Place {
  if (disk !== undefined) return { directory, disk: disk.crash({ unsynced: 'lost' }) }
  const copy = `${directory}-${crypto.randomUUID()}`
  cpSync(directory, copy, { recursive: true })
  return { directory: copy }
}

/** Lets a journal free its buffers. */
async function becomeIdle({ disk }: Place): Promise<void> {
  for (let check = 0; check < 3; check++) {
    await disk?.idle()
    disk?.advanceTime(2000)
  }
}

async function failEachAllocation<Store extends Closable>(script: Script<Store>, seed: number) {
  const describe = (store: Store): string => JSON.stringify(script.contentOf(store))
  const newPlace = (root: string): Place =>
    script.isOnRealDisk
      ? { directory: join(root, 'store') }
      : { directory: '/store', disk: modelDisk({ seed }) }
  async function stored(place: Place): Promise<string> {
    const store = await script.open(place)
    try {
      return describe(store)
    } finally {
      await store.close()
    }
  }

  const first = newPlace(fastDirectory())
  const reference = await script.open(first)
  /** The content before each step, and after the last. */
  const states = [describe(reference)]
  for (const step of script.steps) {
    await step(reference, first)
    states.push(describe(reference))
  }
  await reference.close()

  async function run(place: Place, allocations: FailingAllocations, label: string): Promise<void> {
    let store = await script.open(place)
    /** Returns the result of `call`, or its error. */
    async function attempt(call: () => unknown): Promise<unknown> {
      allocations.isActive = true
      try {
        return await call()
      } catch (error) {
        if (!allocations.hasFailed) throw error
        return error
      } finally {
        allocations.isActive = false
      }
    }
    let [done, acknowledged, errors, isChecked] = [0, 0, 0, false]
    while (done < script.steps.length) {
      const outcome = await attempt(() => script.steps[done]?.(store, place))
      const context = `${label}, step ${done}: ${outcome}`
      if (!(outcome instanceof Error)) {
        done += 1
        if (outcome === 'deferred') continue
        acknowledged = done
        if (allocations.hasFailed && !isChecked)
          expect(await stored(crash(place)), context).toBe(states[done])
        isChecked = allocations.hasFailed
        continue
      }
      expect(++errors, context).toBe(1)
      const isInDoubt = outcome instanceof WriteFailedError && outcome.inDoubt
      if (isInDoubt || outcome instanceof PoisonedError) {
        await store.close()
        await place.disk?.idle()
        store = await script.open(place)
        const possible = states.slice(acknowledged, done + (isInDoubt ? 2 : 1))
        expect(possible, context).toContain(describe(store))
        done = acknowledged += possible.indexOf(describe(store))
      } else expect(describe(store), context).toBe(states[done])
    }
    expect(await stored(crash(place)), label).toBe(states.at(-1))
    await attempt(() => store.close())
    await place.disk?.idle()
    expect(await stored(place), label).toBe(states.at(-1))
  }

  for (let skipped = 0; ; skipped++) {
    const root = fastDirectory()
    using allocations = new FailingAllocations(skipped)
    await run(newPlace(root), allocations, `allocation ${skipped}`)
    removeDirectory(root)
    if (allocations.hasFailed) continue
    expect(skipped).toBeGreaterThan(0)
    return
  }
}

function testScript<Store extends Closable>(name: string, script: Script<Store>): void {
  test(`${name} survives each failed allocation`, async () => {
    const property = fc.property(fc.nat(), (seed) => failEachAllocation(script, seed))
    await fc.assert(property, { ...propertyParameters(1), numRuns: 1, endOnFailure: true })
  })
}

const set = (key: string, bytes: number, fill: number) =>
  ({ kind: 'setMeta', key, value: Buffer.alloc(bytes, fill) }) as const
const append = (bytes: number, fill: number, count = 1): LogOp => ({
  kind: 'append',
  entries: Array.from({ length: count }, () => Buffer.alloc(bytes, fill)),
})
const digest = (bytes: Uint8Array | undefined) => bytes && crc32(bytes, 0)

const contentOfLog = (log: LogStore) => [
  log.nextIndex,
  Array.from(log.entries(), ({ index, value }) => [index, digest(value)]),
  ['vote', 'value', 'hint'].map((key) => digest(log.getMeta(key))),
]

/** With segments of 16 KiB, both kinds of write meet an idle journal, a rotation and a value file. */
const logSteps: Step<LogStore>[] = [
  (log) => log.write([set('vote', 8, 1), append(100, 1, 2)]),
  (log, place) => becomeIdle(place).then(() => log.write([set('vote', 8, 2)])),
  (log, place) => becomeIdle(place).then(() => log.writeSync([set('vote', 8, 3)])),
  (log) => log.writeSync([set('vote', 8, 4), append(20_000, 2)]),
  (log, place) => becomeIdle(place).then(() => log.write([append(30_000, 3)])),
  (log) => log.write([set('value', 5000, 1), append(100, 4)]),
  (log) => {
    log.defer([set('hint', 8, 1), { kind: 'trim', upTo: 3 }])
    return 'deferred'
  },
  (log) => log.writeSync([set('value', 6000, 2)]),
  (log) => {
    log.stage([append(100, 5, 2)])
    return 'deferred'
  },
  (log) => log.write([{ kind: 'replaceSuffix', from: 6, entries: [Buffer.of(6), Buffer.of(7)] }]),
]

const optionsFor = ({ disk }: Place) => ({ fileSystem: disk, segmentBytes: 16_384, create: true })

testScript('a log', {
  open: (place) => openLog(place.directory, optionsFor(place)),
  contentOf: contentOfLog,
  steps: logSteps,
})

testScript('an LMDB log', {
  isOnRealDisk: true,
  open: ({ directory }) => openLmdbLog(directory, { create: true }),
  contentOf: contentOfLog,
  // Opening LMDB is slow, and it has neither segments nor value files.
  steps: [
    (log) => log.writeSync([set('vote', 8, 1), append(100, 1)]),
    (log) => {
      log.stage([append(100, 2)])
      return 'deferred'
    },
    // Smaller entries come from a slab, and so allocate nothing.
    (log) =>
      log.write([
        { kind: 'replaceSuffix', from: 1, entries: [3, 4].map((byte) => Buffer.alloc(5000, byte)) },
      ]),
  ],
})

/** A shared journal that opens its logs on demand. */
class Logs {
  readonly #journal: SharedJournal
  readonly #open = new Map<string, LogStore>()

  constructor(place: Place) {
    this.#journal = SharedJournal.open(place.directory, optionsFor(place))
  }

  get(name: string): LogStore {
    const log = this.#open.get(name) ?? openSharedLog(this.#journal, name, { create: true })
    this.#open.set(name, log)
    return log
  }

  remove(name: string): void {
    this.#open.get(name)?.close()
    this.#open.delete(name)
    removeSharedLog(this.#journal, name)
  }

  content(): unknown {
    return listSharedLogs(this.#journal).map((name) => [name, contentOfLog(this.get(name))])
  }

  close(): void {
    this.#journal.close()
  }
}

testScript<Logs>('a shared journal', {
  open: (place) => new Logs(place),
  contentOf: (logs) => logs.content(),
  steps: [
    (logs, place) => becomeIdle(place).then(() => void logs.get('a')),
    (logs) => void logs.get('b'),
    ...logSteps.map((step) => (logs: Logs, place: Place) => step(logs.get('a'), place)),
    (logs, place) => becomeIdle(place).then(() => logs.remove('b')),
  ],
})

testScript<Logs>('a rewrite', {
  // Each segment has a small entry of `slow` between the large ones of `fast`, so a trim leaves it sparse.
  open(place) {
    const logs = new Logs(place)
    while (logs.get('slow').nextIndex < 8) {
      logs.get('fast').writeSync([append(12_000, 1)])
      logs.get('slow').writeSync([append(10, logs.get('slow').nextIndex)])
    }
    return logs
  },
  contentOf: (logs) => logs.content(),
  steps: [
    (logs) => logs.get('fast').write([{ kind: 'trim', upTo: 8 }]),
    (logs) => logs.get('fast').writeSync([append(3000, 2)]),
    (logs, { disk }) => disk?.idle().then(() => logs.get('fast').write([append(3000, 3)])),
    (logs) => logs.get('slow').write([append(10, 9)]),
  ],
})

const vote = (currentTerm: number) => ({ currentTerm, votedFor: 7 })
const entry = (index: number, term: number, bytes: number) =>
  ({ index, term, kind: 'command', data: Buffer.alloc(bytes, index) }) as const

testScript('a Raft storage', {
  open: (place) => RaftStorage.open(place.directory, optionsFor(place)),
  contentOf: (raft) => [raft.hardState, raft.log.lastLogId, contentOfLog(raft.logStore)],
  steps: [
    (raft) => raft.save({ hardState: vote(1), entries: [entry(1, 1, 100)] }),
    (raft, place) => becomeIdle(place).then(() => raft.save({ hardState: vote(2) })),
    (raft) => raft.saveSync({ hardState: vote(3), entries: [entry(2, 3, 20_000)] }),
    (raft) => raft.save({ hardState: vote(4), entries: [entry(2, 4, 30_000)] }),
  ],
})

const ballot = (n: number) => ({ configId: 1, n, priority: 0, pid: 1 })

testScript('a Paxos storage', {
  open: (place) => PaxosStorage.open<string>(place.directory, optionsFor(place)),
  contentOf: (paxos) => [paxos.getPromise(), paxos.getDecidedIdx(), contentOfLog(paxos.logStore)],
  steps: [
    (paxos) => paxos.setPromise(ballot(1)),
    (paxos) => paxos.batch(() => paxos.appendEntries(['a', 'b'.repeat(20_000)])),
    (paxos) => {
      paxos.setDecidedIdx(1)
      return 'deferred'
    },
    (paxos, place) => becomeIdle(place).then(() => paxos.batch(() => paxos.setPromise(ballot(2)))),
    (paxos) => paxos.appendEntry('c'.repeat(30_000)),
  ],
})

const keys = ['a', 'b', 'c'].map((key) => Buffer.from(key))

const putAll = (bytes: number, fill: number) => async (store: KeyValueStore, place: Place) => {
  await becomeIdle(place)
  const value = Buffer.alloc(bytes, fill)
  await applyNext(
    store,
    keys.map((key) => ({ kind: 'put', key, value })),
    { time: fill },
  )
  return 'deferred'
}

async function start(store: KeyValueStore): Promise<KeyValueStore> {
  await store.start()
  return store
}

const keyValueScript = {
  contentOf: (store: KeyValueStore) => keys.map((key) => digest(store.get(key)?.value)),
  steps: [
    putAll(10, 1),
    (store) => store.flush(),
    putAll(8000, 2),
    putAll(10, 3),
    (store) => store.flush(),
    (store) =>
      store.execute(
        keys.map((key) => ({ kind: 'put', key, value: key })),
        { time: 4 },
      ),
  ] satisfies Step<KeyValueStore>[],
}

testScript('a key-value store in files', {
  ...keyValueScript,
  open: (place) => start(new FileStateMachine(place.directory, optionsFor(place))),
})

testScript('a key-value store in LMDB', {
  ...keyValueScript,
  isOnRealDisk: true,
  open: ({ directory }) => start(new LmdbStateMachine(directory, { create: true })),
})

test('a lack of memory for the next segment rejects only the commit that needs it', async () => {
  using log = openLog('/log', { fileSystem: new SimulatedDisk(), segmentBytes: 16_384, create: true })
  const append = (bytes: number) => log.write([{ kind: 'append', entries: [Buffer.alloc(bytes)] }])
  const earlier = append(10)
  const { allocUnsafeSlow } = Buffer
  const spy = vi.spyOn(Buffer, 'allocUnsafeSlow').mockImplementation((bytes) => {
    if (bytes > 100_000) throw new RangeError('Array buffer allocation failed')
    return allocUnsafeSlow(bytes)
  })
  const large = append(100_000)
  spy.mockRestore()
  await expect(large).rejects.toThrow(RangeError)
  await Promise.all([earlier, append(10)])
  expect(log.nextIndex).toBe(2)
})
