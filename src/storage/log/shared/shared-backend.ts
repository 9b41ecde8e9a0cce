/** The backend of one open log in a shared journal. */
import { type Durability, PoisonedError } from '../../../base/index.ts'
import type { Journal } from '../../journal/index.ts'
import type { BackendStats, FlushFailure, LogWrites } from '../backend.ts'
import type { CommitWriter } from '../commits/commit-writer.ts'
import { ReadingBackend, type ReadingBackendDeps } from '../commits/reading-backend.ts'
import type { LogState } from './log-state.ts'
import type { SharedWriter } from './shared-writer.ts'

interface SharedBackendDeps extends ReadingBackendDeps {
  readonly log: LogState
  readonly journal: Journal
  readonly shared: SharedWriter
  readonly writer: CommitWriter
  /** Stages the operations that the open log has deferred. */
  readonly stageDeferred: () => void
}

/** @throws {PoisonedError} If `journal` is poisoned. */
export function assertNotPoisoned({ failure }: Journal, log: string, operation: string): void {
  if (failure === undefined) return
  const advice =
    'So are all logs of its shared journal. Close and reopen the journal, then check their contents'
  throw new PoisonedError(log, operation, failure.cause, advice)
}

export class SharedBackend extends ReadingBackend {
  readonly #deps: SharedBackendDeps

  constructor(deps: SharedBackendDeps) {
    super(deps)
    this.#deps = deps
  }

  override get isPoisoned(): boolean {
    return this.#deps.journal.failure !== undefined
  }

  override get undurableFrom(): number {
    return this.#deps.log.pending.lowestIndex
  }

  override assertUsable(operation: string): void {
    super.assertUsable(operation)
    assertNotPoisoned(this.#deps.journal, this.name, operation)
  }

  override canDefer(meta: LogWrites['meta']): boolean {
    return this.#deps.writer.canDefer(meta)
  }

  reserveDeferred(meta: LogWrites['meta']): void {
    const { log, shared, stageDeferred } = this.#deps
    shared.defer(log, meta, stageDeferred)
  }

  override stage(writes: LogWrites, operation: string, durability: Durability): void {
    const { log, writer, shared } = this.#deps
    shared.write(log, writes, { writer, operation, durability })
  }

  override flushSync(operation: string): void {
    this.#deps.shared.flushSync(this.#deps.writer, operation)
  }

  override flush(): Promise<void> {
    return this.#deps.journal.flush()
  }

  override finishFlush(operation: string, failure?: FlushFailure): void {
    this.#deps.writer.finishFlush(operation, failure)
  }

  whenDurable(callback: () => void): void {
    this.#deps.journal.whenDurable(callback)
  }

  override stats(): BackendStats {
    const { log, journal } = this.#deps
    const isWaiting = log.pending.lowestIndex < Number.POSITIVE_INFINITY
    return { ...super.stats(), longestWaitMs: isWaiting ? journal.longestWaitMs : 0 }
  }

  override end(mode: 'close' | 'abort'): void {
    if (this.isEnded) return
    this.#deps.shared.forgetDeferred(this.#deps.log)
    super.end(mode)
  }
}
