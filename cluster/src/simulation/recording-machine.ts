/** Wraps the application's state machine to record every call and vary its timing. */
import assert from 'node:assert/strict'
import { WriteFailedError } from 'holdfast'
import { epochMs } from 'holdfast/internal/simulation'
import type { CommittedCommand, MachineDisk, Position } from 'holdfast/state-machine'
import { type BatchMachine, type MachineImage, pinIfPossible } from '../replica/index.ts'
import { toLeaves } from './difference.ts'
import type { History, NumberedCommand } from './history.ts'
import { wrongClockMs } from './member-actions.ts'
import { splitChunks } from './split-chunks.ts'
import { concatChunks, emptyPosition, TestedMachine } from './tested-machine.ts'
import type { MonitoredHost } from './world.ts'

/** Returns each command's number as its result, so that a client can detect a misrouted result. */
export class RecordingMachine implements BatchMachine<NumberedCommand, number> {
  readonly version: number | undefined
  readonly minVersion: number | undefined
  readonly disk: MachineDisk | undefined
  readonly nextDeadline?: () => number | null | undefined
  /** The position of the state, or `undefined` while it is changing or after a change has failed. */
  position: Position | undefined = emptyPosition
  readonly #host: MonitoredHost
  readonly #machine: TestedMachine
  readonly #source: string
  /** Cleared when the process dies, so that its leftover asynchronous calls are not recorded. */
  #history: History | undefined
  /** Where the mark of a divergence is kept, which must last as long as the state. */
  readonly #state: { hasDiverged: boolean }
  #hasRestoreFailed = false

  constructor(host: MonitoredHost) {
    const { id, world, volume } = host
    this.#host = host
    this.#history = world.history
    this.#source = `member ${id}`
    this.#machine = new TestedMachine(world.application, id, volume.disk, () => host.wallTime)
    const { inner } = this.#machine
    this.version = inner.version
    this.minVersion = inner.minVersion
    this.disk = inner.disk && this.#wrapDisk(inner.disk)
    this.#state = inner.disk ? volume : { hasDiverged: false }
    host.isStateRepairable = inner.disk?.discard !== undefined
    if (inner.nextDeadline) this.nextDeadline = () => this.#call(() => inner.nextDeadline?.())
  }

  encode(number: number, command: unknown): NumberedCommand {
    return { number, payload: this.#machine.codec.encode(command) }
  }

  get hasDiverged(): boolean {
    return this.#state.hasDiverged
  }

  /** Makes the checksum wrong until the state is replaced. */
  diverge(): void {
    this.#state.hasDiverged = true
    this.#host.world.report.divergences += 1
  }

  async checksum(at: Position): Promise<string> {
    const checksum = await this.#call(() => this.#machine.inner.checksum?.(at))
    return `${checksum} ${at.revision} ${this.hasDiverged}`
  }

  stopRecording(): void {
    this.#history = undefined
  }

  async applyBatch(
    commands: readonly CommittedCommand<NumberedCommand>[],
    through: Position,
  ): Promise<number[]> {
    const source = this.#source
    const previous = this.#beginChange()
    this.#history?.recordBatch(source, previous.revision, commands, through)
    if (through.time > epochMs + wrongClockMs / 2)
      this.#history?.fail('the wrong clock of one member has advanced the replicated time')
    await this.#host.machineDelay()
    try {
      await this.#call(() =>
        this.#machine.apply(commands, through, (number, result) =>
          this.#history?.recordResult(number, { source, leaves: toLeaves('result', result) }),
        ),
      )
    } catch (error) {
      if (error instanceof WriteFailedError && !error.inDoubt) this.position = previous
      throw error
    }
    this.position = through
    if (this.#host.random.chance(0.1)) await this.#observe('after a batch')
    return commands.map(({ command }) => command.number)
  }

  async snapshot(at: Position): Promise<MachineImage> {
    if (this.#host.has('failing snapshot') && at.revision > 0) throw new Error('this state cannot be saved')
    const image = await this.#call(async () => pinIfPossible(await this.#machine.inner.snapshot(at)))
    const data = { [Symbol.asyncIterator]: () => this.#readLate(image) }
    return { ...image, data }
  }

  async restore(data: AsyncIterable<Uint8Array>, at: Position): Promise<void> {
    if (!this.#hasRestoreFailed) this.#beginChange()
    this.#hasRestoreFailed = false
    this.#history?.recordPosition(this.#source, at)
    await this.#host.restoreDelay()
    try {
      // Time stops during the calls of an in-memory machine, so they must not wait for the simulated disk.
      const chunks = this.disk ? data : [await concatChunks(data)]
      await this.#call(() => this.#machine.inner.restore(splitChunks(this.#host.random, chunks, 16), at))
    } catch (error) {
      // An on-disk machine is reopened, but only another restore makes an in-memory one usable again.
      this.#hasRestoreFailed = this.disk === undefined
      throw error
    }
    this.position = at
    if (this.#history) this.#state.hasDiverged = false
    this.#recordDurable()
    await this.#observe('after restoring a snapshot')
  }

  async recordState(occasion: string): Promise<void> {
    const { position } = this
    if (position === undefined) return
    const leaves = await this.#call(() => this.#machine.state(position))
    this.#history?.recordState(position.index, { source: `${this.#source} ${occasion}`, leaves })
  }

  /**
   * Records the current state. Without `observe`, this requires a snapshot, which may overlap with one that
   * the member is writing.
   */
  async #observe(occasion: string): Promise<void> {
    if (this.#host.world.application.observe) await this.recordState(occasion)
  }

  #beginChange(): Position {
    const { position } = this
    assert(position !== undefined, 'the replica must not overlap calls, or continue after one has failed')
    this.position = undefined
    return position
  }

  /** Lets later batches run first, which exposes an image that shares data with the live state. */
  async *#readLate({ data, isPinned }: MachineImage): AsyncGenerator<Uint8Array> {
    const { random, world } = this.#host
    if (isPinned && this.position?.revision !== 0) await world.timeline.sleep(random.pick([1, 1, 12]))
    yield await this.#call(() => concatChunks(data))
  }

  #wrapDisk(disk: MachineDisk): MachineDisk {
    return {
      open: async (owner) => {
        const stored = await this.#call(() => disk.open(owner))
        this.#resumeAt(stored.index)
        try {
          await this.#observe('after reopening')
        } catch (error) {
          // The replica closes only a machine that has opened.
          await this.#call(() => disk.close())
          throw error
        }
        return stored
      },
      flush: async () => {
        await this.#host.machineDelay()
        await this.#call(() => disk.flush())
        this.#recordDurable()
      },
      close: async () => {
        try {
          await this.recordState('at shutdown')
        } finally {
          await this.#call(() => disk.close())
        }
      },
      ...(disk.discard && { discard: () => this.#discard(disk) }),
    }
  }

  async #discard(disk: MachineDisk): Promise<void> {
    const { volume } = this.#host
    if (this.#history) volume.syncedIndex = 0
    await this.#call(() => disk.discard?.())
  }

  #resumeAt(index: number): void {
    const { volume, world } = this.#host
    const resumed = `the machine of ${this.#source} reopened at index ${index}`
    this.position = index === 0 ? emptyPosition : world.history.positions.get(index)
    if (this.position === undefined)
      this.#history?.fail(`${resumed}, where no batch ended. Store \`through\` atomically with each batch`)
    if (index === 0 && this.#history) this.#state.hasDiverged = false
    if (index < volume.syncedIndex && !volume.hasRotted)
      this.#history?.fail(
        `${resumed}, but index ${volume.syncedIndex} was durable. ` +
          'Check that `disk.flush` and `restore` flush their files and directories',
      )
  }

  #recordDurable(): void {
    if (this.#history && this.position) this.#host.volume.syncedIndex = this.position.index
  }

  #call<T>(call: () => T): T {
    const result = this.#machine.withClock(call)
    if (!this.disk) this.#host.world.timeline.hold(result)
    return result
  }
}
