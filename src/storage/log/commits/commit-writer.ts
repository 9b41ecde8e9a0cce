/**
 * The steps of a commit that are the same for a journal's only log and for the logs of a shared journal: storing large
 * metadata values, flushing, and deciding whether a failure is in doubt.
 */
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import {
  classifyWriteFailure,
  type Durability,
  hitLikeSystemCall,
  toInDoubtError,
  toRecoverableError,
  WriteFailedError,
} from '../../../base/index.ts'
import type { Journal } from '../../journal/index.ts'
import type { FlushFailure, LogWrites } from '../backend.ts'
import { isFile, type LogChange, type MetaValue, type ValueFile, valueBytes } from './change.ts'
import { type Budgeted, fitsReserve } from './summary-budget.ts'
import { maxInlineBytes, type ValueFiles } from './value-files.ts'

export const journalLogSites = {
  write: 'log.journal.write',
  flush: 'log.journal.flush',
  nextSegment: 'log.segment.next',
  removeSegment: 'log.segment.remove',
} as const

interface CommitWriterDeps {
  /** The log's name in errors. */
  readonly name: string
  readonly journal: Journal
  readonly values: ValueFiles
  readonly content: Budgeted
  /** Whether other logs share the summary. */
  readonly isShared?: boolean
  readonly failpoints: FailpointRegistry | undefined
}

export class CommitWriter {
  readonly #deps: CommitWriterDeps

  constructor(deps: CommitWriterDeps) {
    this.#deps = deps
  }

  get #isPoisoned(): boolean {
    return this.#deps.journal.failure !== undefined
  }

  canDefer(meta: LogWrites['meta']): boolean {
    const { content, journal } = this.#deps
    for (const value of meta.values()) if (value !== undefined && value.length > maxInlineBytes) return false
    return fitsReserve(content, meta, journal.reserveBytes)
  }

  /**
   * Call it first in each commit. If it throws, nothing has been written, but an injected error may have
   * poisoned the journal.
   */
  begin(operation: string, durability: Durability): void {
    if (durability === 'blocking') this.#deps.journal.failpoints.assertCanBlock()
    this.hitAndPoisonIfInDoubt('log.commit.before', operation)
  }

  /** Builds the commit's change, in which large metadata values refer to their own files. */
  prepareChange(
    { bounds, truncateFrom, meta }: LogWrites,
    operation: string,
    durability: Durability,
  ): LogChange {
    if (meta.size === 0) return { bounds, truncateFrom, meta }
    const stored = new Map<string, MetaValue | undefined>()
    try {
      for (const [key, value] of meta) stored.set(key, value && this.#storeValue(key, value, durability))
    } catch (error) {
      this.removeValueFiles(stored)
      throw this.toWriteError(error, operation)
    }
    return { bounds, truncateFrom, meta: stored }
  }

  #storeValue(key: string, value: Uint8Array, durability: Durability): MetaValue {
    if (value.length <= maxInlineBytes) return new Uint8Array(value)
    const { values, content, journal, isShared } = this.#deps
    // A purge rewrites Raft's table of terms, which can be large, and a purge must work on a full disk. So a
    // value that is no larger than its predecessor may be stored in the commit itself, which needs no new
    // file. That also saves two flushes, so an asynchronous write prefers it whenever it fits. In a shared
    // journal it does not, because the values of all logs would fill the summary.
    const mayBeInline = value.length <= valueBytes(content.meta.get(key))
    const isBackground = durability === 'background' && journal.canAllocateLater(value.length)
    const prefersInline = isBackground && mayBeInline && !isShared
    if (prefersInline && fitsReserve(content, new Map([[key, value]]), journal.reserveBytes))
      return new Uint8Array(value)
    if (!isBackground) journal.prepareFlushSync()
    try {
      return values.add(value, isBackground ? 'background' : 'blocking')
    } catch (error) {
      if (classifyWriteFailure(error)?.reason !== 'no_space' || !mayBeInline) throw error
      return new Uint8Array(value)
    }
  }

  /** Deletes the value files of a rejected commit. */
  removeValueFiles(meta: LogChange['meta'] | undefined): void {
    for (const value of meta?.values() ?? []) if (isFile(value)) this.#deps.values.remove(value)
  }

  /** Deletes the value files that the current commit has replaced, once it is durable. */
  removeWhenDurable(files: readonly ValueFile[]): void {
    const { journal, values } = this.#deps
    for (const file of files) journal.whenDurable(() => values.remove(file))
  }

  flushSync(operation: string): void {
    this.#deps.journal.failpoints.assertCanBlock()
    try {
      this.#deps.journal.prepareFlushSync()
    } catch (cause) {
      throw this.toWriteError(cause, operation)
    }
    try {
      this.#deps.journal.flushSync()
      hitLikeSystemCall(this.#deps.failpoints, 'log.commit.after')
    } catch (cause) {
      throw this.failInDoubt(cause, operation)
    }
  }

  /** See `LogBackend.finishFlush`. */
  finishFlush(operation: string, failure?: FlushFailure): void {
    // The journal is poisoned, or has been aborted.
    if (failure !== undefined) throw toInDoubtError({ log: this.#deps.name, operation }, failure.cause)
    try {
      hitLikeSystemCall(this.#deps.failpoints, 'log.commit.after')
    } catch (cause) {
      throw this.failInDoubt(cause, operation)
    }
  }

  toWriteError(cause: unknown, operation: string): unknown {
    if (this.#isPoisoned) return this.failInDoubt(cause, operation)
    return toRecoverableError({ log: this.#deps.name, operation }, cause)
  }

  failInDoubt(cause: unknown, operation: string): unknown {
    if (classifyWriteFailure(cause) === undefined && !this.#isPoisoned) return cause
    return this.poison(cause, operation)
  }

  /** Call it for any exception after a commit's first change, because memory and journal then disagree. */
  poison(cause: unknown, operation: string): WriteFailedError {
    this.#deps.journal.fail(cause)
    return toInDoubtError({ log: this.#deps.name, operation }, cause)
  }

  /**
   * Evaluates a failpoint before the write. An injected error is classified like a real one, so it may poison
   * the log even though nothing was written.
   */
  hitAndPoisonIfInDoubt(site: string, operation: string): void {
    try {
      hitLikeSystemCall(this.#deps.failpoints, site)
    } catch (cause) {
      const failure = classifyWriteFailure(cause)
      if (failure === undefined) throw cause
      if (failure.inDoubt) this.#deps.journal.fail(cause)
      throw new WriteFailedError({ log: this.#deps.name, operation, cause, ...failure })
    }
  }
}
