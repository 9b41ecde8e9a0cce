import { cannotHoldError, type FailpointRegistry } from '../../../failpoints/index.ts'
import { hitLikeSystemCall, holdAtSite } from '../../base/index.ts'

/** The names of the failpoints, which differ for each kind of store. */
export type JournalSites = Readonly<Record<'write' | 'flush' | 'nextSegment' | 'removeSegment', string>>

/** The failpoints around a journal's write, which can hold it until the journal begins to close. */
export class JournalFailpoints {
  readonly #registry: FailpointRegistry | undefined
  readonly #sites: JournalSites
  readonly #closing = new AbortController()
  #isHolding = false

  constructor(registry: FailpointRegistry | undefined, sites: JournalSites) {
    this.#registry = registry
    this.#sites = sites
  }

  /** Whether a failpoint holds the write in flight, which then has no I/O in progress. */
  get isHolding(): boolean {
    return this.#isHolding
  }

  /**
   * Checks that no failpoint is set to pause a blocking flush, which cannot be paused. Call it before staging
   * the commit, because the same error would poison the journal if it were thrown during the flush.
   * @throws {FailpointUsageError} If a failpoint could pause that flush.
   */
  assertCanBlock(): void {
    const registry = this.#registry
    if (registry === undefined || registry.isIdle || this.#closing.signal.aborted) return
    for (const site of [this.#sites.write, this.#sites.flush])
      if (registry.mayPerform(site, 'pause')) throw cannotHoldError(site, 'call')
  }

  /** Returns a promise only if the site holds the write. */
  hit(step: 'write' | 'flush'): Promise<void> | undefined {
    const hold = holdAtSite(this.#registry, this.#sites[step], this.#closing.signal)
    if (hold === undefined) return undefined
    this.#isHolding = true
    return hold.then(() => {
      this.#isHolding = false
    })
  }

  hitSync(step: 'write' | 'flush'): void {
    const { signal } = this.#closing
    // While closing, an injected error still counts, but the aborted signal skips a hold.
    if (signal.aborted) void holdAtSite(this.#registry, this.#sites[step], signal)
    else hitLikeSystemCall(this.#registry, this.#sites[step])
  }

  /** Releases a write that is held, and lets no later one be held. */
  releaseHolds(): void {
    this.#closing.abort()
  }
}
