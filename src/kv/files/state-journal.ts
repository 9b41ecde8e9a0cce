/** The journal of a state machine: what its records mean, and what it means when one cannot be written. */

import type { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  asCleanRefusal,
  classifyWriteFailure,
  hitSite,
  PoisonedError,
  WriteFailedError,
} from '../../base/index.ts'
import type { OwnerLock, Path } from '../../files/index.ts'
import { Journal, type JournalPlace, recordBytes, type WritePriority } from '../../journal/index.ts'
import { type Baseline, type Checkpoint, encodeBaseline } from './baseline.ts'
import type { CheckpointFiles } from './checkpoint-files.ts'
import type { FoundState } from './recover-state.ts'

export interface StateJournalOptions {
  readonly directory: Path
  readonly log: string
  readonly lock: OwnerLock
  readonly checkpoints: CheckpointFiles
  readonly fileBytes: (usedBytes: number) => number
  readonly failpoints: FailpointRegistry | undefined
}

export class StateJournal {
  readonly #options: StateJournalOptions
  readonly #journal: Journal
  #baseline: Baseline

  constructor({ journal, baseline }: Pick<FoundState, 'journal' | 'baseline'>, options: StateJournalOptions) {
    this.#options = options
    this.#baseline = baseline
    this.#journal = new Journal(journal, {
      ...options,
      kind: 'state machine',
      needed: new Set(journal.older.filter((sequence) => sequence >= baseline.from.sequence)),
      baseline: () => encodeBaseline(this.#baseline),
      onSite: (site) => hitSite(options.failpoints, `state.files.${site}`),
    })
  }

  get baseline(): Baseline {
    return this.#baseline
  }

  /** Where the next record goes. */
  get end(): JournalPlace {
    const { sequence } = this.#journal
    return { sequence, offset: this.#journal.endOf(sequence) }
  }

  get usedBytes(): number {
    return this.#journal.usedBytes
  }

  get fileBytes(): number {
    return this.#journal.fileBytes
  }

  /** Adds a batch, whose entries `encoded` are. On disk with the next flush. @throws {WriteFailedError} nothing has changed */
  addBatch(encoded: readonly Uint8Array[]): void {
    this.#add('apply', encoded, 'normal')
  }

  /**
   * From the next flush on the state is made of `checkpoint`, and of the batches after `from`. What is not needed then is removed.
   * @throws {WriteFailedError} nothing has changed, and the checkpoint is removed
   */
  use(checkpoint: Checkpoint, from: JournalPlace): void {
    const { checkpoints } = this.#options
    const before = this.#baseline
    const next = { ...before, checkpoint, from }
    try {
      this.#add('checkpoint', [encodeBaseline(next)], 'essential')
    } catch (error) {
      checkpoints.remove(checkpoint)
      throw error
    }
    this.#baseline = next
    for (let { sequence } = before.from; sequence < from.sequence; sequence++) this.#journal.free(sequence)
    const old = before.checkpoint
    if (old !== undefined) this.#journal.whenDurable(() => checkpoints.remove(old))
  }

  /** Resolves when everything that was added is on disk. @throws {WriteFailedError} `inDoubt`: nothing can be added any more */
  async flush(operation: string): Promise<void> {
    const { log, failpoints } = this.#options
    this.#assertUsable(operation)
    try {
      hitSite(failpoints, 'state.files.flush')
      await this.#journal.flush()
    } catch (cause) {
      this.#journal.fail(cause)
      const reason = classifyWriteFailure(cause)?.reason ?? 'other'
      throw new WriteFailedError({ log, operation, cause, reason, inDoubt: true })
    }
  }

  /** See {@link Journal.nextReady}. */
  nextReady(): Promise<void> {
    return this.#journal.nextReady()
  }

  close(): void {
    this.#journal.close()
  }

  abandon(): void {
    this.#journal.abandon()
  }

  #add(operation: string, parts: readonly Uint8Array[], priority: WritePriority): void {
    this.#assertUsable(operation)
    const bytes = parts.reduce((sum, { length }) => sum + length, 0)
    try {
      this.#journal.makeRoom(recordBytes(bytes), priority)
    } catch (cause) {
      this.#assertUsable(operation)
      throw asCleanRefusal({ log: this.#options.log, operation }, cause)
    }
    this.#journal.add(bytes, 'last', ({ bytes: memory }, at) => {
      let to = at
      for (const part of parts) {
        memory.set(part, to)
        to += part.length
      }
    })
  }

  #assertUsable(operation: string): void {
    const { failure } = this.#journal
    if (failure !== undefined) throw new PoisonedError(this.#options.log, operation, failure.cause)
  }
}
