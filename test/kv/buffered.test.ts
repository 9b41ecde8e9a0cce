/** A state that is written in large steps: nobody sees which of it is on the disk. */
import fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { put, realEntry, text } from '../../conformance/src/subjects/state-machine-entries.ts'
import {
  applyEntry,
  type ModelEntry,
  type ModelView,
  nothingApplied,
} from '../../conformance/src/subjects/state-machine-model.ts'
import { WriteFailedError } from '../../src/base/index.ts'
import { BufferedBackend } from '../../src/kv/buffered/buffered-backend.ts'
import { Changes } from '../../src/kv/buffered/changes.ts'
import { LayeredState } from '../../src/kv/buffered/layered-state.ts'
import { keyAfter } from '../../src/kv/canonical/encode-state.ts'
import { emptyHead, type Row, textOfKey } from '../../src/kv/core/values.ts'
import { StoredStateMachine } from '../../src/kv/stored-state-machine.ts'
import { propertyParameters } from '../property-parameters.ts'
import { SeededRandom } from '../seeded-random.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { applySteps, assertState } from './expectations.ts'
import { LogGenerator } from './history.ts'
import { MemoryReader, MemoryStateDisk, nothingStored, type Stored } from './memory-state-disk.ts'

/** Fails each step, or lets it be written, when it is told to; by default at once. */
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

  async let(error?: Error): Promise<void> {
    this.#waiting?.(error)
    this.#waiting = undefined
    await settled()
  }
}

function refusal(inDoubt = false): WriteFailedError {
  return new WriteFailedError({
    log: 'state',
    operation: 'apply',
    reason: 'no_space',
    inDoubt,
    cause: undefined,
  })
}

/** Resolves when everything that waits for promises alone went on. */
function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

async function start(stored: Stored, gate: Gate): Promise<StoredStateMachine> {
  const disk = new MemoryStateDisk(temporaryDirectory('/dev/shm'), stored, gate.pass)
  const machine = new StoredStateMachine(new BufferedBackend(disk), { collectPerApply: 2 })
  await machine.start()
  return machine
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
})
afterEach(() => {
  vi.useRealTimers()
})

/** A machine, its model, and the log that it is replayed from. */
class History {
  readonly #random: SeededRandom
  readonly #log: LogGenerator
  readonly #entries: ModelEntry[] = []
  readonly #stored = nothingStored()
  readonly #gate = new Gate()
  #machine: StoredStateMachine | undefined
  #model: ModelView = nothingApplied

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
    await this.#gate.let()
    await this.#open.close()
    await this.#start()
    assertState(this.#open, this.#model)
    await this.#open.close()
  }

  get #open(): StoredStateMachine {
    if (this.#machine === undefined) throw new Error('it was not started')
    return this.#machine
  }

  async #start(): Promise<void> {
    this.#machine = await start(this.#stored, this.#gate)
    this.#gate.isClosed = true
  }

  async #step(): Promise<void> {
    const random = this.#random
    const what = random.weighted({ apply: 10, begin: 5, end: 5, refuse: 2, collect: 3, view: 3, crash: 1 })
    if (what === 'apply') await this.#apply()
    if (what === 'begin') vi.advanceTimersByTime(1000)
    if (what === 'end') await this.#gate.let()
    if (what === 'refuse') await this.#gate.let(refusal())
    if (what === 'collect') await this.#open.collectExpired(random.integer(1, 9))
    if (what === 'view') await this.#applyBesideView()
    if (what === 'crash') await this.#crash()
  }

  #follow(entries: readonly ModelEntry[]): void {
    for (const entry of entries) this.#model = applyEntry(this.#model, entry).view
  }

  async #apply(): Promise<void> {
    const entries = this.#log.entries(this.#random.integer(1, 6))
    this.#entries.push(...entries)
    this.#follow(entries)
    await this.#open.applyBatch(entries.map(realEntry))
  }

  async #applyBesideView(): Promise<void> {
    const view = this.#open.view()
    const expected = keysOf(this.#model)
    await this.#apply()
    await this.#gate.let()
    expect(view.scan({ limit: 100 }).items.map(([key]) => text(key))).toStrictEqual(expected)
    view.release()
  }

  async #crash(): Promise<void> {
    this.#open.abandon()
    this.#gate.isClosed = false
    // What was handed over may be written yet.
    await this.#gate.let(this.#random.chance(0.5) ? refusal() : undefined)
    const { index } = this.#stored.head.applied
    this.#model = nothingApplied
    this.#follow(this.#entries.slice(0, index))
    await this.#start()
    assertState(this.#open, this.#model)
    this.#follow(this.#entries.slice(index))
    await this.#open.applyBatch(this.#entries.slice(index).map(realEntry))
  }

  #assertScans(): void {
    const keys = keysOf(this.#model)
    const [from = '', to = 'z'] = [this.#random.pick(['', 'b', 'd']), this.#random.pick(['b', 'e', 'z'])]
    const reverse = this.#random.chance(0.5)
    const inRange = keys.filter((key) => key >= from && key < to)
    const limit = this.#random.integer(1, 4)
    const range = { ...(from !== '' && { gte: Buffer.from(from) }), lt: Buffer.from(to), reverse, limit }
    const found = this.#open.scan(range).items.map(([key]) => text(key))
    expect(found).toStrictEqual((reverse ? inRange.reverse() : inRange).slice(0, limit))
  }
}

function keysOf({ rows }: ModelView): string[] {
  return rows.map(({ key }) => key)
}

function rowOf(key: number, value: string): Row {
  return { key: Buffer.of(key), value: Buffer.from(value), createIndex: 1, modIndex: 1, expireAt: undefined }
}

test('whatever is on the disk already, what was applied is seen, and after a crash what is missing is applied again', async () => {
  await fc.assert(
    fc.asyncProperty(fc.nat(2 ** 32 - 1), (seed) => new History(seed).run(40)),
    propertyParameters(20),
  )
})

test('what was applied can be read at once, and is durable after a second', async () => {
  const machine = await start(nothingStored(), new Gate())
  await applySteps(machine, [put('k', 'v')])
  expect(machine.get(Buffer.from('k'))).toBeDefined()
  expect(machine.durableApplied().index).toBe(0)
  await vi.advanceTimersByTimeAsync(1000)
  expect(machine.durableApplied().index).toBe(1)
  await machine.close()
})

test('what was refused cleanly is written a second later, with nobody applying anything', async () => {
  const gate = new Gate()
  gate.isClosed = true
  const machine = await start(nothingStored(), gate)
  await applySteps(machine, [put('k', 'v')])
  vi.advanceTimersByTime(1000)
  await gate.let(refusal())
  expect(machine.durableApplied().index).toBe(0)
  gate.isClosed = false
  await vi.advanceTimersByTimeAsync(1000)
  expect(machine.durableApplied().index).toBe(1)
  await machine.close()
})

test('rows are read in pages of any size, those on the disk and those that are not there yet', () => {
  fc.assert(
    fc.property(
      fc.uniqueArray(fc.nat(11)),
      fc.uniqueArray(fc.tuple(fc.nat(11), fc.boolean()), { selector: ([key]) => key }),
      fc.integer({ min: 1, max: 4 }),
      fc.boolean(),
      (stored, changed, rows, reverse) => {
        const disk = new Map(stored.map((key) => [textOfKey(Buffer.of(key)), rowOf(key, 'old')]))
        const now = new Map(disk)
        const changes = new Changes()
        for (const [key, isThere] of changed) {
          const row = rowOf(key, 'new')
          const at = textOfKey(row.key)
          changes.add(at, { before: now.get(at), after: isThere ? row : undefined })
          if (isThere) now.set(at, row)
          else now.delete(at)
        }
        const layered = new LayeredState(emptyHead, new MemoryReader(emptyHead, disk), changes)
        const whole = new MemoryReader(emptyHead, now).rows({ reverse }, { rows: 99, bytes: 999 })
        const found: Row[] = []
        for (let page = layered.rows({ reverse }, { rows, bytes: 9 }); page.length > 0; ) {
          found.push(...page)
          const last = page.at(-1)?.key
          const rest = reverse ? { to: last } : { from: last && keyAfter(last) }
          page = layered.rows({ ...rest, reverse }, { rows, bytes: 9 })
        }
        expect(found).toStrictEqual(whole)
      },
    ),
    propertyParameters(300),
  )
})

test('a disk that takes nothing holds up who applies, and a full one refuses cleanly, until there is room', async () => {
  const gate = new Gate()
  gate.isClosed = true
  const machine = await start(nothingStored(), gate)
  const mebibyte = 'x'.repeat(2 ** 20)
  for (let at = 0; at < 16; at++) await applySteps(machine, [put(`k${at}`, mebibyte)])
  const next = applySteps(machine, [put('next', '')])
  const refused = expect(next).rejects.toMatchObject({ reason: 'no_space', inDoubt: false })
  await settled()
  expect([gate.isWaiting, machine.applied().index]).toStrictEqual([true, 16])
  await gate.let(refusal())
  await refused
  gate.isClosed = false
  await applySteps(machine, [put('next', '')])
  expect((await machine.flush()).index).toBe(17)
  await machine.close()
})

test('after a write that failed in doubt, the next one who applies is told, and the state machine has failed', async () => {
  const gate = new Gate()
  gate.isClosed = true
  const machine = await start(nothingStored(), gate)
  await applySteps(machine, [put('k', 'v')])
  vi.advanceTimersByTime(1000)
  await gate.let(refusal(true))
  expect(machine.state).toBe('running')
  await expect(applySteps(machine, [put('k', 'w')])).rejects.toMatchObject({ inDoubt: true })
  expect(machine.state).toBe('failed')
  await machine.close()
})
