/**
 * A state that is answered from memory and written to the disk in large steps: what is applied can be read at once, and is written in the
 * background, many batches in one transaction. A loss of power takes what was not written; the log has it, and it is applied again.
 */
import { CorruptionError, WriteFailedError } from '../../base/index.ts'
import type {
  BackendRecovery,
  LeaseRange,
  NativeImages,
  PinnedState,
  RowLimit,
  RowRange,
  StateBackend,
  StateBuilder,
  StateDisk,
  StateWrites,
} from '../backend.ts'
import { Counting } from '../core/counting.ts'
import { openRow } from '../core/packed-row.ts'
import type { RowChange } from '../core/plan-batch.ts'
import {
  type AppliedState,
  type Lease,
  noCounts,
  type Row,
  type StateFormat,
  type StateHead,
  type StoredCounts,
  textOfKey,
} from '../core/values.ts'
import { Changes } from './changes.ts'
import { LayeredState } from './layered-state.ts'

/** A step is begun when as many rows or bytes wait, or when the oldest has waited so long. */
const step = { rows: 1000, bytes: 4 * 1024 * 1024, ageMs: 1000 } as const
/** When so many steps' worth waits, whoever applies waits too. */
const stepsWaitingMax = 4

/** Steps that an owner in this process was writing when it was abandoned, by directory. */
const leftWriting = new Map<string, Promise<unknown>>()

export class BufferedBackend implements StateBackend {
  readonly name: string
  readonly directory: string
  readonly native: NativeImages | undefined
  readonly #disk: StateDisk
  #changes = new Changes()
  #state: LayeredState | undefined
  #counts: StoredCounts = noCounts
  /** The step that is being written. */
  #writing: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined
  /** Of a step, after which it is not known what is on the disk. */
  #failure: unknown
  #hasEnded = false

  constructor(disk: StateDisk) {
    this.name = disk.name
    this.directory = disk.directory
    this.#disk = disk
    const { native } = disk
    this.native = native && {
      kind: native.kind,
      take: () => native.take(),
      build: async (path) => {
        const builder = await native.build(path)
        const { head, format, counts } = builder
        return { ...this.#takingOver(builder), head, format, counts }
      },
    }
  }

  get head(): StateHead {
    return this.#layered.head
  }

  get format(): StateFormat {
    return this.#disk.format
  }

  get durable(): AppliedState {
    return this.#disk.head.applied
  }

  async recover(format: StateFormat): Promise<BackendRecovery> {
    await leftWriting.get(this.directory)
    const recovery = await this.#disk.recover(format)
    this.#beginAnew()
    return recovery
  }

  row(key: Uint8Array): Row | undefined {
    return this.#layered.row(key)
  }

  rowToPlan(key: Uint8Array, text: string): Row | undefined {
    const change = this.#changes.get(text)
    if (change !== undefined) return change.row === undefined ? undefined : openRow(change.row, key)
    return this.#disk.rowToPlan === undefined ? this.#disk.row(key) : this.#disk.rowToPlan(key, text)
  }

  rows(range: RowRange, limit: RowLimit): Row[] {
    return this.#layered.rows(range, limit)
  }

  leases(range: LeaseRange, limit: number): Lease[] {
    // Each batch asks, and in a state without leases to look for some would be a tenth of applying one entry.
    return this.#counts.leases === 0 ? [] : this.#layered.leases(range, limit)
  }

  async write({ rows, after, collected }: StateWrites): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure
    if (this.#isDue(stepsWaitingMax)) await this.#writeOut()
    this.#change([...rows, ...this.#removalsOf(collected)], after)
    if (this.#isDue(1)) this.#writeInBackground()
    else this.#writeSoon()
  }

  collect(leases: readonly Lease[]): void {
    this.#change(this.#removalsOf(leases), this.head)
  }

  counts(): StoredCounts {
    return this.#counts
  }

  async sync(): Promise<void> {
    await this.#writing?.catch(() => undefined)
    await this.#writeOut()
  }

  checkpoint(): Promise<void> {
    return this.sync()
  }

  pin(): PinnedState {
    const pin = this.#disk.pin()
    if (this.#changes.size === 0) return pin
    const state = new LayeredState(this.head, pin, this.#changes.copy())
    return Object.assign(state, { release: () => pin.release() })
  }

  async build(): Promise<StateBuilder> {
    return this.#takingOver(await this.#disk.build())
  }

  sizeBytes(): number {
    return this.#disk.sizeBytes()
  }

  async close(): Promise<void> {
    // What cannot be written now is applied again from the log.
    if (this.#state !== undefined) await this.sync().catch(() => undefined)
    this.#end()
    await this.#disk.close()
  }

  abandon(): void {
    this.#end()
    const writing = this.#writing?.catch(() => undefined).finally(() => leftWriting.delete(this.directory))
    if (writing !== undefined) leftWriting.set(this.directory, writing)
    this.#disk.abandon()
  }

  get #layered(): LayeredState {
    if (this.#state === undefined) throw new Error('the state is not open')
    return this.#state
  }

  #takingOver(builder: StateBuilder): StateBuilder {
    return {
      add: (rows) => builder.add(rows),
      finish: (head) => builder.finish(head),
      publish: async () => {
        await this.#writing
        await builder.publish()
        this.#beginAnew()
      },
      discard: () => builder.discard(),
    }
  }

  /** The state is that of the disk. */
  #beginAnew(): void {
    this.#changes = new Changes()
    this.#counts = this.#disk.counts()
    this.#state = new LayeredState(this.#disk.head, this.#disk, this.#changes)
  }

  #removalsOf(leases: readonly Lease[]): [string, RowChange][] {
    return leases.map(({ key, expireAt }) => {
      const before = this.row(key)
      if (before?.expireAt !== expireAt) {
        throw new CorruptionError({ log: this.name }, 'a lease is not that of its row')
      }
      return [textOfKey(key), { key, before, after: undefined }]
    })
  }

  #change(rows: Iterable<[string, RowChange]>, head: StateHead): void {
    const counts = new Counting(this.#counts)
    for (const [text, change] of rows) {
      if (change.before !== undefined) counts.remove(change.before)
      if (change.after !== undefined) counts.add(change.after)
      this.#changes.add(text, change)
    }
    this.#counts = counts.now
    if (head !== this.head) this.#state = new LayeredState(head, this.#disk, this.#changes)
  }

  #isDue(steps: number): boolean {
    return this.#changes.size >= steps * step.rows || this.#changes.bytes >= steps * step.bytes
  }

  #writeSoon(): void {
    if (!this.#hasEnded) this.#timer ??= setTimeout(() => this.#writeInBackground(), step.ageMs).unref()
  }

  #writeInBackground(): void {
    // What was refused cleanly is tried again; of everything else whoever applies next is told.
    this.#writeOut().catch(() => undefined)
  }

  /** Writes what there is, or joins the step that is being written. */
  #writeOut(): Promise<void> {
    this.#writing ??= this.#writeStep().finally(() => {
      this.#writing = undefined
      if (this.#failure === undefined && !this.#isWritten) this.#writeSoon()
    })
    return this.#writing
  }

  async #writeStep(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#failure !== undefined) throw this.#failure
    if (this.#isWritten) return
    try {
      await this.#disk.write({ head: this.head, counts: this.#counts, rows: this.#changes.begin() })
    } catch (error) {
      this.#changes.takeBack()
      if (!(error instanceof WriteFailedError) || error.inDoubt) this.#failure = error
      throw error
    }
    this.#changes.settle()
  }

  get #isWritten(): boolean {
    return this.#changes.size === 0 && this.head === this.#disk.head
  }

  #end(): void {
    this.#hasEnded = true
    clearTimeout(this.#timer)
  }
}
