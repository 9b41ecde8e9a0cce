/** One instance of the application's state machine, with its own wall clock. */
import { isUint8Array } from 'node:util/types'
import { type Codec, createCborCodec, type FileSystem } from 'holdfast'
import { checkBytes, isThenable, makeDirectoryDurable, Path } from 'holdfast/internal'
import { createDate } from 'holdfast/internal/simulation'
import type { CommittedCommand, MachineSnapshot, Position } from 'holdfast/state-machine'
import type { BatchMachine } from '../replica/index.ts'
import { type Machine, toStateMachine } from '../replica/index.ts'
import { type Leaves, toLeaves } from './difference.ts'
import type { NumberedCommand } from './history.ts'

/** The member id and storage location that a simulation passes to each state machine. */
export interface MachineContext {
  /** Id of the member, or 0 for the reference machine. */
  readonly id: number
  /** The member's simulated disk. An on-disk machine must perform all its I/O through it. */
  readonly fileSystem: FileSystem
  /** An existing directory on `fileSystem` for the machine's files. It is empty at the first start. */
  readonly directory: string
}

/** The application's code. */
export interface Application {
  machine(context: MachineContext): Machine<unknown, unknown>
  observe?(machine: Machine<unknown, unknown>): unknown
}

export const emptyPosition: Position = { index: 0, term: 0, time: 0, revision: 0, version: 1 }

export const stateDirectory = '/state'

export class TestedMachine {
  readonly inner: BatchMachine<unknown, unknown>
  readonly codec: Codec<unknown>
  readonly #application: Application
  readonly #original: Machine<unknown, unknown>
  readonly #date: DateConstructor

  constructor(application: Application, id: number, fileSystem: FileSystem, wallTime: () => number) {
    makeDirectoryDurable(new Path(stateDirectory, fileSystem))
    this.#application = application
    this.#date = createDate(wallTime)
    this.#original = this.withClock(() => application.machine({ id, fileSystem, directory: stateDirectory }))
    this.inner = toStateMachine(this.#original)
    this.codec = this.inner.codec ?? createCborCodec()
  }

  /**
   * Replaces `Date` only for the synchronous part of `call`, so that no other code in the process sees it.
   */
  withClock<T>(call: () => T): T {
    const real = Date
    globalThis.Date = this.#date
    try {
      return call()
    } finally {
      globalThis.Date = real
    }
  }

  /** Applies a batch, and passes each result to `onResult` before a later call can modify it. */
  async apply(
    commands: readonly CommittedCommand<NumberedCommand>[],
    through: Position,
    onResult: (number: number, result: unknown) => void,
  ): Promise<void> {
    for (const batch of this.inner === this.#original ? [commands] : commands.map((command) => [command])) {
      const decoded = batch.map((at) => ({
        ...at,
        command: this.codec.decode(new Uint8Array(at.command.payload)),
      }))
      const results = await this.withClock(() => this.inner.applyBatch(decoded, through))
      if (results?.length !== batch.length || results.some(isThenable))
        throw new TypeError(`applyBatch must return an array of ${batch.length} results, without promises`)
      for (const [offset, { command }] of batch.entries()) onResult(command.number, results[offset])
    }
  }

  /** Captures the state through `observe`, or else through a snapshot. */
  async state(at: Position): Promise<Leaves> {
    const { observe } = this.#application
    if (observe) return toLeaves('state', await this.withClock(() => observe(this.#original)))
    const version = Math.max(at.version, this.inner.minVersion ?? 1)
    const image = await this.withClock(() => this.inner.snapshot({ ...at, version }))
    try {
      return toLeaves('snapshot', await concatChunks(image.data))
    } finally {
      await image.release?.()
    }
  }
}

/** Copies each chunk before it requests the next, because the source may reuse its buffer. */
export async function concatChunks(data: MachineSnapshot['data']): Promise<Buffer> {
  const chunks: Buffer[] = []
  for await (const chunk of isUint8Array(data) ? [data] : data) {
    checkBytes('snapshot data', chunk, 'Uint8Array chunks')
    chunks.push(Buffer.from(chunk))
  }
  return Buffer.concat(chunks)
}
