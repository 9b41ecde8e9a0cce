/** The calls of `PaxosStorage.batch`: which writes a failure stops, and when a batch may resolve. */
import {
  formatValue,
  InvalidArgumentError,
  isThenable,
  nextTurn,
  WriteFailedError,
  whenAwaited,
} from '../../base/index.ts'
import type { EngineLog, WriteLabel } from '../log/index.ts'
import { mayInstallSnapshot, type PaxosOp } from './operations.ts'

type Ops = readonly PaxosOp<unknown, unknown>[]

/** What a write has thrown, which may be any value. */
interface Failure {
  readonly error: unknown
}

interface Batch {
  hasWritten?: true
  hasDecided?: true
  /** The error of its first failed write. */
  failure?: Failure
  /** Resolves when the caller of a failed batch has begun to wait for it. */
  awaited?: Promise<void>
}

/** What a write changes, as far as {@link Batches.mustBlock} is concerned. */
export interface Advance {
  readonly raisesDecided: boolean
  /** Whether it changes the promise or the accepted round. */
  readonly changesBallot: boolean
}

export class Batches {
  readonly #engineLog: EngineLog
  /** The running `batch()` callback. */
  #batch: Batch | undefined
  /** The failure of a batch whose rejection has not reached its caller yet. */
  #undeliveredFailure: Failure | undefined
  /** Resolves once the latest batch has its outcome. */
  #lastBatch: Promise<unknown> | undefined
  /** Whether a snapshot may still be deferred. An engine acknowledges it like entries. */
  #hasDeferredSnapshot = false
  /** The last write of a ballot, until it is known to be durable. */
  #undurableBallot: Advance | undefined
  /** Resolves in the turn after the last installation. */
  #afterInstallation: Promise<void> | undefined

  constructor(engineLog: EngineLog) {
    this.#engineLog = engineLog
  }

  get isRunning(): boolean {
    return this.#batch !== undefined
  }

  run<R>(work: () => R): Promise<R> {
    const batch = this.#batch ?? {}
    const outcome = this.#runBatch(batch, work)
    if (batch.failure !== undefined) batch.awaited = whenAwaited(outcome)
    return outcome
  }

  async #runBatch<R>(batch: Batch, work: () => R): Promise<R> {
    const refuse = (message: string) =>
      this.#engineLog.reportRejection('batch', new InvalidArgumentError('work', message))
    if (typeof work !== 'function')
      throw refuse(`Invalid batch callback ${formatValue(work)}: expected a function`)
    const outer = this.#batch
    this.#batch = batch
    try {
      const result = work()
      if (!isThenable(result)) return result
      // The rest of the callback may still fail, which must not end the process.
      Promise.resolve(result).catch(() => undefined)
      throw refuse(
        'Invalid batch callback: it returned a promise, but a batch ends when its callback returns. Use a synchronous function',
      )
    } finally {
      this.#batch = outer
      const failure = batch.failure ?? (batch.hasWritten ? undefined : this.#undeliveredFailure)
      // The flushes do not order the outcomes: in a shared journal, an earlier one also waits for other logs.
      const earlier = this.#lastBatch
      const finished = this.#finishBatch(failure).finally(() => earlier)
      this.#lastBatch = finished.catch(() => undefined)
      try {
        await finished
      } finally {
        if (outer === undefined)
          void batch.awaited?.then(() => {
            if (batch.failure === this.#undeliveredFailure) this.#undeliveredFailure = undefined
          })
      }
    }
  }

  /** Throws the error of a failed write in place of any error from the engine, because it is the cause. */
  async #finishBatch(failure: Failure | undefined): Promise<void> {
    const { log } = this.#engineLog
    try {
      const label = { operation: 'batch', parts: [] }
      if (this.#hasDeferredSnapshot) log.stage([], label)
      this.#hasDeferredSnapshot = false
      const ballot = this.#undurableBallot
      if (log.hasPendingWrites) await this.flush(label)
      if (ballot === this.#undurableBallot) this.#undurableBallot = undefined
    } catch (error) {
      if (failure === undefined || error instanceof WriteFailedError) throw error
    }
    if (failure !== undefined) throw failure.error
  }

  async flush(label?: WriteLabel): Promise<void> {
    await this.#engineLog.log.flush(label)
    await this.#afterInstallation
  }

  /**
   * The blocking write of an installation ends the flushes that were running. Their callers wait for a turn, or
   * they would append before the result of the installation has reached the engine.
   */
  noteInstallation(): void {
    this.#afterInstallation = nextTurn()
  }

  /** Throws the error of an earlier write on which `ops` may depend. */
  checkWrite(ops: Ops): void {
    const batch = this.#batch
    // A promise is the only write that does not depend on the earlier ones.
    const failure =
      batch?.failure ?? (ops.every((op) => op?.kind === 'setPromise') ? undefined : this.#undeliveredFailure)
    if (failure === undefined) return
    if (batch !== undefined) batch.failure = failure
    throw failure.error
  }

  /**
   * Returns whether a write must be durable when it returns, even in a batch.
   *
   * A state on disk applies a decided entry as soon as that entry is durable, and recovery raises the decided
   * index to the state. If a crash had lost the promise, the node would report that index to an older candidate,
   * which would apply it to another log.
   */
  mustBlock({ raisesDecided, changesBallot }: Advance): boolean {
    if (changesBallot) return raisesDecided || this.#batch?.hasDecided === true
    return raisesDecided && this.#undurableBallot !== undefined && this.#engineLog.log.hasPendingWrites
  }

  /** Call it before the write, because an observer may make the next one before this one returns. */
  noteAdvance(advance: Advance): void {
    if (this.#batch === undefined) return
    if (advance.raisesDecided) this.#batch.hasDecided = true
    if (advance.changesBallot) this.#undurableBallot = advance
  }

  noteWrite(ops: Ops, isDeferred: boolean): void {
    if (this.#batch !== undefined) this.#batch.hasWritten = true
    this.#hasDeferredSnapshot ||= isDeferred && mayInstallSnapshot(ops)
  }

  /** Records and returns the error of a write, because the engine may swallow it, or wrap it in one of its own. */
  noteFailure(error: unknown): unknown {
    if (this.#batch === undefined) return error
    if (this.#batch.hasWritten && error instanceof WriteFailedError && !error.inDoubt)
      error.message += '. The earlier writes of this batch are kept'
    this.#batch.failure ??= { error }
    this.#undeliveredFailure ??= this.#batch.failure
    return error
  }
}
