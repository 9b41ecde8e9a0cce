/** Tests that write buffering is invisible to readers. */
import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import {
  applyModelEntries,
  put,
  text,
} from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import {
  applyEntry,
  emptyModelView,
  type ModelEntry,
  type ModelView,
} from '../../../conformance/src/holdfast/subjects/state-machine-model.ts'
import { SeededRandom } from '../../../failpoints/index.ts'
import { WriteFailedError } from '../../../src/base/index.ts'
import {
  initialAppliedState,
  keyAfter,
  keyToString,
  type Row,
} from '../../../src/state/kv/commands/values.ts'
import { KeyValueStore } from '../../../src/state/kv/key-value-store.ts'
import { BufferedBackend } from '../../../src/state/kv/lmdb-state/buffered-backend.ts'
import { ChangeBuffer } from '../../../src/state/kv/lmdb-state/change-buffer.ts'
import { LayeredState } from '../../../src/state/kv/lmdb-state/layered-state.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { applySteps, assertState } from './expectations.ts'
import { LogGenerator } from './history.ts'
import { type DiskContents, emptyDiskContents, MemoryReader, MemoryStateDisk } from './memory-state-disk.ts'

/** Blocks each flush while closed, until the test releases or fails it. Open by default. */
class Gate {
  isClosed = false
  #waiting: ((error?: Error) => void) | undefined

  get isWaiting(): boolean {
    return this.#waiting !== undefined
  }

  readonly pass = async (): Promise<void> => {
    if (!this.isClosed) return
    await new Promise<void>((resolve, reject) => {
      this.#waiting = (error) => (error === undefined ? resolve() : reject(error))
    })
  }

  async release(error?: Error): Promise<void> {
    this.#waiting?.(error)
    this.#waiting = undefined
    await settled()
  }
}

function diskFullError(inDoubt = false): WriteFailedError {
  return new WriteFailedError({
    log: 'state',
    operation: 'apply',
    reason: 'no_space',
    inDoubt,
    cause: undefined,
  })
}

/** Resolves after the microtask queue has drained. */
function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

async function start(stored: DiskContents, gate: Gate): Promise<KeyValueStore> {
  const disk = new MemoryStateDisk(stored, gate.pass)
  const machine = new KeyValueStore(() => new BufferedBackend(disk), { collectPerApply: 2 })
  await machine.start()
  return machine
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
})
afterEach(() => {
  vi.useRealTimers()
})

/** Runs random operations against a store and a model, keeping the log for replay after crashes. */
class History {
  readonly #random: SeededRandom
  readonly #log: LogGenerator
  readonly #entries: ModelEntry[] = []
  readonly #stored = emptyDiskContents()
  readonly #gate = new Gate()
  #machine: KeyValueStore | undefined
  #model: ModelView = emptyModelView

  constructor(seed: number) {
    this.#random = new SeededRandom(seed)
    this.#log = new LogGenerator(this.#random, { index: 0, term: 0, clock: 0 })
  }

  async run(steps: number): Promise<void> {
    await this.#start()
    for (let at = 0; at < steps; at++) {
      await this.#step()
      assertState(this.#open, this.#model)
      this.#assertScans()
    }
    this.#gate.isClosed = false
    await this.#gate.release()
    await this.#open.close()
    await this.#start()
    assertState(this.#open, this.#model)
    await this.#open.close()
  }

  get #open(): KeyValueStore {
    if (this.#machine === undefined) throw new Error('The store has not been started')
    return this.#machine
  }

  async #start(): Promise<void> {
    this.#machine = await start(this.#stored, this.#gate)
    this.#gate.isClosed = true
  }

  async #step(): Promise<void> {
    const random = this.#random
    const action = random.weighted({ apply: 10, begin: 5, end: 5, fail: 2, collect: 3, crash: 1 })
    if (action === 'apply') await this.#apply()
    if (action === 'begin') vi.advanceTimersByTime(1000)
    if (action === 'end') await this.#gate.release()
    if (action === 'fail') await this.#gate.release(diskFullError())
    if (action === 'collect') await this.#open.collectExpired(random.integer(1, 9))
    if (action === 'crash') await this.#crash()
  }

  #applyToModel(entries: readonly ModelEntry[]): void {
    for (const entry of entries) this.#model = applyEntry(this.#model, entry).view
  }

  async #apply(): Promise<void> {
    const entries = this.#log.entries(this.#random.integer(1, 6))
    this.#entries.push(...entries)
    this.#applyToModel(entries)
    await applyModelEntries(this.#open, entries)
  }

  async #crash(): Promise<void> {
    this.#open.abort()
    this.#gate.isClosed = false
    // A flush in flight at the crash may still reach the disk.
    await this.#gate.release(this.#random.chance(0.5) ? diskFullError() : undefined)
    const { index } = this.#stored.applied
    this.#model = emptyModelView
    this.#applyToModel(this.#entries.slice(0, index))
    await this.#start()
    assertState(this.#open, this.#model)
    this.#applyToModel(this.#entries.slice(index))
    if (index < this.#entries.length) await applyModelEntries(this.#open, this.#entries.slice(index))
  }

  #assertScans(): void {
    const keys = modelKeys(this.#model)
    const [from = '', to = 'z'] = [this.#random.pick(['', 'b', 'd']), this.#random.pick(['b', 'e', 'z'])]
    const reverse = this.#random.chance(0.5)
    const inRange = keys.filter((key) => key >= from && key < to)
    const limit = this.#random.integer(1, 4)
    const range = { ...(from !== '' && { gte: Buffer.from(from) }), lt: Buffer.from(to), reverse, limit }
    const found = this.#open.scan(range).items.map(([key]) => text(key))
    expect(found).toStrictEqual((reverse ? inRange.reverse() : inRange).slice(0, limit))
  }
}

function modelKeys({ rows }: ModelView): string[] {
  return rows.map(({ key }) => key)
}

function createRow(key: number, value: string): Row {
  return {
    key: Buffer.of(key),
    value: Buffer.from(value),
    createRevision: 1,
    modRevision: 1,
    expireAt: undefined,
  }
}

test('matches the model across flushes, flush failures and crashes', async () => {
  await fc.assert(
    fc.property(fc.nat(2 ** 32 - 1), (seed) => new History(seed).run(40)),
    propertyParameters(20),
  )
})

test('makes applied entries readable immediately and durable after one second', async () => {
  const machine = await start(emptyDiskContents(), new Gate())
  await applySteps(machine, [put('k', 'v')])
  expect(machine.get(Buffer.from('k'))).toBeDefined()
  expect(machine.durableApplied().index).toBe(0)
  await vi.advanceTimersByTimeAsync(1000)
  expect(machine.durableApplied().index).toBe(1)
  await machine.close()
})

test('retries a recoverable flush failure after one second without further writes', async () => {
  const gate = new Gate()
  gate.isClosed = true
  const machine = await start(emptyDiskContents(), gate)
  await applySteps(machine, [put('k', 'v')])
  vi.advanceTimersByTime(1000)
  await gate.release(diskFullError())
  expect(machine.durableApplied().index).toBe(0)
  gate.isClosed = false
  await vi.advanceTimersByTimeAsync(1000)
  expect(machine.durableApplied().index).toBe(1)
  await machine.close()
})

test('merges buffered and on-disk rows at any page size', async () => {
  await fc.assert(
    fc.property(
      fc.uniqueArray(fc.nat(11)),
      fc.uniqueArray(fc.tuple(fc.nat(11), fc.boolean()), { selector: ([key]) => key }),
      fc.integer({ min: 1, max: 4 }),
      fc.boolean(),
      (stored, changed, rows, reverse) => {
        const disk = new Map(stored.map((key) => [keyToString(Buffer.of(key)), createRow(key, 'old')]))
        const merged = new Map(disk)
        const changes = new ChangeBuffer()
        for (const [key, exists] of changed) {
          const row = createRow(key, 'new')
          const at = keyToString(row.key)
          changes.add(at, {
            before: merged.has(at) ? { bytes: 4, expireAt: undefined, modRevision: 1 } : undefined,
            after: exists ? row : undefined,
          })
          if (exists) merged.set(at, row)
          else merged.delete(at)
        }
        const layered = new LayeredState(
          initialAppliedState,
          new MemoryReader(initialAppliedState, disk),
          changes,
        )
        const expected = new MemoryReader(initialAppliedState, merged).rows(
          { reverse },
          { rows: 99, bytes: 999 },
        )
        const found: Row[] = []
        for (let page = layered.rows({ reverse }, { rows, bytes: 9 }); page.length > 0;) {
          found.push(...page)
          const last = page.at(-1)?.key
          const rest = reverse ? { to: last } : { from: last && keyAfter(last) }
          page = layered.rows({ ...rest, reverse }, { rows, bytes: 9 })
        }
        expect(found).toStrictEqual(expected)
      },
    ),
    propertyParameters(300),
  )
})

test('applies backpressure on a stalled disk and rejects writes until a full disk has free space', async () => {
  const gate = new Gate()
  gate.isClosed = true
  const machine = await start(emptyDiskContents(), gate)
  const mebibyte = 'x'.repeat(2 ** 20)
  for (let at = 0; at < 16; at++) await applySteps(machine, [put(`k${at}`, mebibyte)])
  const next = applySteps(machine, [put('next', '')])
  const rejection = expect(next).rejects.toMatchObject({ reason: 'no_space', inDoubt: false })
  await settled()
  expect([gate.isWaiting, machine.applied().index]).toStrictEqual([true, 16])
  await gate.release(diskFullError())
  await rejection
  gate.isClosed = false
  await applySteps(machine, [put('next', '')])
  expect((await machine.flush()).index).toBe(17)
  await machine.close()
})

test('fails the store on the next batch after an in-doubt flush', async () => {
  const gate = new Gate()
  gate.isClosed = true
  const machine = await start(emptyDiskContents(), gate)
  await applySteps(machine, [put('k', 'v')])
  vi.advanceTimersByTime(1000)
  await gate.release(diskFullError(true))
  expect(machine.state).toBe('running')
  await expect(applySteps(machine, [put('k', 'w')])).rejects.toMatchObject({ inDoubt: true })
  expect(machine.state).toBe('failed')
  await machine.close()
})
