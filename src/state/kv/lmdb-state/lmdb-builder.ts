/** Populates a new generation and activates it. */
import {
  classifyWriteFailure,
  hitNeverInDoubt,
  InjectedFailure,
  nextTurn,
  WriteFailedError,
} from '../../../base/index.ts'
import type { DiskBuilder } from '../backend.ts'
import type { AppliedState, Row } from '../commands/values.ts'
import { discardPreparedCurrent, prepareCurrent, renameCurrent, syncCurrent } from './current-file.ts'
import type { GenerationContext, LmdbGeneration } from './generation.ts'

/** Transactions block the event loop, so each takes only a few milliseconds. */
const rowsPerTransaction = 1000

interface BuilderContext extends GenerationContext {
  readonly storeId: string
  /** Closes and removes the generation. */
  readonly retire: () => Promise<void>
}

export class LmdbBuilder implements DiskBuilder {
  readonly #context: BuilderContext
  readonly #generation: LmdbGeneration
  readonly #activate: () => void
  #isPublished = false

  constructor(context: BuilderContext, generation: LmdbGeneration, activate: () => void) {
    this.#context = context
    this.#generation = generation
    this.#activate = activate
  }

  async add(rows: readonly Row[]): Promise<void> {
    for (let from = 0; from < rows.length; from += rowsPerTransaction) {
      this.#hitNeverInDoubt('state.lmdb.build.rows')
      this.#generation.append(rows.slice(from, from + rowsPerTransaction))
      await nextTurn()
    }
  }

  finish(applied: AppliedState): void {
    this.#generation.label(this.#context.storeId, applied)
  }

  publish(): undefined {
    const { directory } = this.#context
    this.#beforeCommitPoint(() => {
      prepareCurrent(directory, this.#generation.number)
      this.#hitNeverInDoubt('state.lmdb.publish.before_rename')
      renameCurrent(directory)
    })
    // A restart would now open the new generation, so it must no longer be discarded.
    this.#isPublished = true
    this.#afterCommitPoint(() => {
      this.#hit('state.lmdb.publish.after_rename')
      syncCurrent(directory)
      this.#hit('state.lmdb.publish.after_sync')
    })
    this.#activate()
  }

  async discard(): Promise<void> {
    if (this.#isPublished) return
    this.#isPublished = true
    await this.#context.retire()
  }

  #beforeCommitPoint(body: () => void): void {
    try {
      body()
    } catch (cause) {
      discardPreparedCurrent(this.#context.directory)
      throw this.#toWriteError(cause, false)
    }
  }

  #afterCommitPoint(body: () => void): void {
    try {
      body()
    } catch (cause) {
      this.#generation.abort()
      throw this.#toWriteError(cause, true)
    }
  }

  #toWriteError(cause: unknown, inDoubt: boolean): unknown {
    const failure = classifyWriteFailure(cause)
    if (failure === undefined) return cause
    const { reason } = failure
    return new WriteFailedError({ log: this.#context.name, operation: 'publish', reason, inDoubt, cause })
  }

  #hitNeverInDoubt(site: string): void {
    hitNeverInDoubt(this.#context.failpoints, site, { log: this.#context.name, operation: 'publish' })
  }

  #hit(site: string): void {
    const injected = this.#context.failpoints?.hit(site)
    if (injected !== undefined) throw new InjectedFailure(site, injected)
  }
}
