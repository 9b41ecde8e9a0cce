/** Writes batches and recovery points to a `Journal`, and maps its failures to public errors. */

import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import type { OwnerLock, Path } from '../../../base/files/index.ts'
import {
  type BackgroundReporter,
  PoisonedError,
  toInDoubtError,
  toRecoverableError,
  type WriteFailedError,
} from '../../../base/index.ts'
import {
  Journal,
  type JournalPosition,
  recordBytes,
  type WritePriority,
} from '../../../storage/journal/index.ts'
import type { CheckpointFiles } from './checkpoint-files.ts'
import type { RecoveredFileState } from './recover-state.ts'
import { type Checkpoint, encodeRecoveryPoint, type RecoveryPoint } from './recovery-point.ts'

interface StateJournalOptions {
  readonly directory: Path
  readonly log: string
  readonly lock: OwnerLock
  readonly checkpoints: CheckpointFiles
  readonly segmentBytes: number | undefined
  readonly failpoints: FailpointRegistry | undefined
  readonly closing: AbortSignal | undefined
  readonly report: BackgroundReporter
}

const sites = {
  write: 'state.files.write',
  flush: 'state.files.flush',
  nextSegment: 'state.files.segment.next',
  removeSegment: 'state.files.segment.remove',
}

export class StateJournal {
  readonly #options: StateJournalOptions
  readonly #journal: Journal
  #recoveryPoint: RecoveryPoint

  constructor(
    { journal, recoveryPoint }: Pick<RecoveredFileState, 'journal' | 'recoveryPoint'>,
    options: StateJournalOptions,
  ) {
    this.#options = options
    this.#recoveryPoint = recoveryPoint
    this.#journal = new Journal(journal, {
      ...options,
      kind: 'state machine',
      needed: new Set(journal.older.filter((sequence) => sequence >= recoveryPoint.from.sequence)),
      segmentSummary: () => encodeRecoveryPoint(this.#recoveryPoint),
      sites,
    })
    options.closing?.addEventListener('abort', () => this.#journal.failpoints.releaseHolds())
  }

  get recoveryPoint(): RecoveryPoint {
    return this.#recoveryPoint
  }

  /** Position of the next record. */
  get end(): JournalPosition {
    const { sequence } = this.#journal
    return { sequence, offset: this.#journal.endOf(sequence) }
  }

  get usedBytes(): number {
    return this.#journal.usedBytes
  }

  get fileBytes(): number {
    return this.#journal.fileBytes
  }

  /**
   * Appends a batch of encoded entries. It becomes durable with the next flush.
   *
   * @throws {WriteFailedError} If space cannot be reserved. The journal is unchanged, unless `inDoubt` is set.
   */
  addBatch(encoded: readonly Uint8Array[]): void {
    this.#add('apply', encoded, 'normal')
  }

  /**
   * Appends a recovery point that loads `checkpoint` and replays from `from`. Once the record is durable, the
   * previous checkpoint and the obsolete segments are freed.
   *
   * @throws {WriteFailedError} If space cannot be reserved. The journal is unchanged and `checkpoint` is
   *   removed.
   */
  activate(checkpoint: Checkpoint, from: JournalPosition): void {
    const { checkpoints } = this.#options
    const before = this.#recoveryPoint
    const next = { ...before, checkpoint, from }
    try {
      this.#add('checkpoint', [encodeRecoveryPoint(next)], 'essential')
    } catch (error) {
      checkpoints.remove(checkpoint)
      throw error
    }
    this.#recoveryPoint = next
    for (let { sequence } = before.from; sequence < from.sequence; sequence++) this.#journal.free(sequence)
    const old = before.checkpoint
    if (old !== undefined) this.#journal.whenDurable(() => checkpoints.remove(old))
  }

  /**
   * Makes all appended records durable.
   *
   * @throws {WriteFailedError} If the flush fails. `inDoubt` is set and the journal is poisoned.
   */
  async flush(operation: string): Promise<void> {
    this.#assertUsable(operation)
    try {
      await this.#journal.flush()
    } catch (cause) {
      throw this.#failInDoubt(cause, operation)
    }
  }

  /** See {@link Journal.nextReady}. */
  nextReady(): Promise<void> {
    return this.#journal.nextReady()
  }

  /** @throws {WriteFailedError} If the close marker cannot be written. The files are closed regardless. */
  close(): void {
    try {
      this.#journal.close()
    } catch (cause) {
      throw this.#failInDoubt(cause, 'close')
    }
  }

  abort(): void {
    this.#journal.abort()
  }

  #add(operation: string, chunks: readonly Uint8Array[], priority: WritePriority): void {
    this.#assertUsable(operation)
    const bytes = chunks.reduce((sum, { length }) => sum + length, 0)
    try {
      this.#journal.reserveSpace({ bytes: recordBytes(bytes), priority })
    } catch (cause) {
      if (this.#journal.failure !== undefined) throw this.#failInDoubt(cause, operation)
      throw toRecoverableError({ log: this.#options.log, operation }, cause)
    }
    this.#journal.add(bytes, 'last', ({ bytes: buffer }, at) => {
      let to = at
      for (const chunk of chunks) {
        buffer.set(chunk, to)
        to += chunk.length
      }
    })
  }

  #failInDoubt(cause: unknown, operation: string): WriteFailedError {
    this.#journal.fail(cause)
    return toInDoubtError({ log: this.#options.log, operation }, cause)
  }

  #assertUsable(operation: string): void {
    const { failure } = this.#journal
    if (failure !== undefined) throw new PoisonedError(this.#options.log, operation, failure.cause)
  }
}
