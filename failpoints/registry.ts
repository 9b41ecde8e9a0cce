/**
 * The failpoint registry. Each registry belongs to one thread.
 *
 * While nothing is armed, a hit costs one property read and one branch. Each site has its own random stream,
 * so its behavior for a given seed does not depend on other sites.
 */

import { fail } from 'node:assert/strict'
import { isAsyncFunction } from 'node:util/types'
import {
  type FailpointAction,
  type FailpointCallback,
  type FailpointReturn,
  isHold,
  perform,
} from './actions.ts'
import { builtInSites } from './built-in-sites.ts'
import { FailpointChain, type FailpointTerm } from './chain.ts'
import { asyncCallbackError, cannotHoldError, declarationError, unknownSiteError } from './errors.ts'
import {
  type FailpointSetting,
  formatActions,
  isSiteName,
  type ParsedTerm,
  parseActions,
  parseSeed,
  parseSettings,
  UINT32_MAX,
} from './grammar.ts'
import { Holds } from './holds.ts'
import { nearestName } from './nearest-name.ts'
import { createRandom, type Random } from './random.ts'
import { writeLineToStderr } from './stderr.ts'

/** A named location in the code where a test can inject a fault. */
export interface FailpointSite {
  /** Dot-separated words of letters, digits, `_` and `-`, such as `log.commit.before`. */
  readonly name: string
  /** One sentence that describes when the site is hit. */
  readonly description: string
  /** The effect of the `return` action at this site. */
  readonly onReturn: string
  /** Whether the site calls {@link FailpointRegistry.hitAsync}, and so accepts `pause` and `delay`. Default: `false`. */
  readonly canHold?: boolean
}

/** A declared site and its current state. */
export interface FailpointSiteStatus extends FailpointSite {
  /** The number of hits while the site was armed or {@link FailpointRegistry.countHits} was enabled. */
  readonly hits: number
  /** The number of operations that `pause` or `delay` is holding now. */
  readonly held: number
  /** The armed actions with their initial counts, `callback` for a function, or `undefined` if disarmed. */
  readonly armed: string | undefined
}

/** The handle returned by {@link FailpointRegistry.arm}. Disposing it disarms the site. */
export interface ArmedFailpoint {
  readonly site: string
  /** The number of hits while these actions were armed. */
  readonly hits: number
  /** Disarms the site, unless it has since been rearmed. Idempotent. */
  disarm(): void
  /** Disarms the failpoint at the end of a `using` block. */
  [Symbol.dispose](): void
}

/** The environment variables that configure a registry, usually `process.env`. */
export interface FailpointEnvironment {
  readonly FAILPOINTS?: string | undefined
  readonly FAILPOINTS_SEED?: string | undefined
}

/** Options of {@link FailpointRegistry}. */
export interface FailpointRegistryOptions {
  /** The seed for percentages, from 0 to 2^32 - 1. Default: the seed in `environment`, or a random one. */
  readonly seed?: number
  /** Initial settings, read on first use of the registry rather than in the constructor. Default: none. */
  readonly environment?: FailpointEnvironment
}

/** The actions currently armed at a site. */
interface Arming {
  readonly text: string
  readonly chain: FailpointChain
  hits: number
}

interface SiteState {
  readonly site: Required<FailpointSite>
  /** The site's random stream. It survives rearming, or `10%crash` would make the same choice each time. */
  random?: Random
  hits: number
  arming: Arming | undefined
  holds?: Holds
}

/**
 * Tracks failpoint sites and their armed actions. Holdfast's own sites are declared from the start. See
 * `docs/reference/failpoints.md` for the syntax.
 */
export class FailpointRegistry {
  readonly #sites = new Map<string, SiteState>()
  /** Settings for sites that are not declared yet. The keys are disjoint from those of `#sites`. */
  readonly #pending = new Map<string, readonly ParsedTerm[]>()
  #environment: FailpointEnvironment | undefined
  #seed: number | undefined
  #isCounting = false
  /**
   * The number of reasons for `hit()` to take the slow path: one per armed site, one while all hits are
   * counted, and one until the environment is read. A single counter keeps the fast path to one branch, even
   * though the environment is read lazily.
   */
  #slowPathReasons = 0

  /** @throws {RangeError} If the seed is not an unsigned 32-bit integer. */
  constructor(options: FailpointRegistryOptions = {}) {
    const { seed, environment } = options
    if (seed !== undefined && !(Number.isInteger(seed) && seed >= 0 && seed <= UINT32_MAX)) {
      throw new RangeError(`Invalid failpoint seed: expected an integer from 0 to ${UINT32_MAX}, got ${seed}`)
    }
    this.#seed = seed
    this.#environment = environment
    if (environment !== undefined) this.#slowPathReasons += 1
    for (const site of builtInSites) this.#add(site)
  }

  /** The seed in use. Pass it as the `seed` option or in FAILPOINTS_SEED to replay a run. */
  get seed(): number {
    this.#readEnvironment()
    this.#seed ??= Math.floor(Math.random() * (UINT32_MAX + 1))
    return this.#seed
  }

  /** The number of armed sites, including those whose counts are exhausted. */
  get armedCount(): number {
    this.#readEnvironment()
    return this.#slowPathReasons - (this.#isCounting ? 1 : 0)
  }

  /**
   * Declares `sites` atomically and applies any pending settings for them. Repeating an identical declaration
   * has no effect.
   *
   * @throws {FailpointUsageError} If a name is malformed or conflicts with an earlier declaration.
   * @throws {FailpointUsageError} If a pending setting would hold an operation at a synchronous site.
   */
  declare(sites: readonly FailpointSite[]): void {
    this.#readEnvironment()
    const added = new Map<string, FailpointSite>()
    for (const site of sites) {
      const { name, description, onReturn, canHold = false } = site
      if (!isSiteName(name))
        throw declarationError(name, 'expected dot-separated words of letters, digits, "_" and "-"')
      const known = this.#sites.get(name)?.site ?? added.get(name)
      checkHolds(site, this.#pending.get(name) ?? [])
      if (known === undefined) added.set(name, { name, description, onReturn, canHold })
      else if (
        known.description !== description ||
        known.onReturn !== onReturn ||
        known.canHold !== canHold
      ) {
        throw declarationError(name, 'already declared with a different description, onReturn or canHold')
      }
    }
    for (const [name, site] of added) {
      this.#add(site)
      this.#armPending(name)
    }
  }

  /** Returns all declared sites, sorted by name. */
  sites(): readonly FailpointSiteStatus[] {
    this.#readEnvironment()
    return [...this.#sites.values()]
      .map(({ site, hits, holds, arming }) => ({
        ...site,
        hits,
        held: holds?.count ?? 0,
        armed: arming?.text,
      }))
      .sort((left, right) => (left.name < right.name ? -1 : 1))
  }

  /**
   * Arms `site`, replacing any previous actions and their remaining counts, and releasing held operations.
   *
   * @param actions A chain such as `2*off->crash`, or a callback.
   * @throws {FailpointUsageError} If `actions` is malformed, or is an `async` function.
   * @throws {FailpointUsageError} If the site is not declared.
   * @throws {FailpointUsageError} If `actions` has `pause` or `delay`, and the site is synchronous.
   */
  arm(site: string, actions: string | FailpointCallback): ArmedFailpoint {
    if (isAsyncFunction(actions)) throw asyncCallbackError(site)
    const state = this.#stateOf(site)
    const arming =
      typeof actions === 'string'
        ? this.#armTerms(state, parseActions(actions))
        : this.#arm(state, 'callback', [
            { percent: undefined, count: undefined, action: { kind: 'callback', callback: actions } },
          ])
    const disarm = (): void => {
      if (state.arming === arming) this.#disarm(state)
    }
    return {
      site,
      get hits() {
        return arming.hits
      },
      disarm,
      [Symbol.dispose]: disarm,
    }
  }

  /**
   * Applies settings of the form `site=actions;site=actions`, leaving other sites unchanged. A setting for an
   * undeclared site stays pending until the site is declared.
   *
   * @throws {FailpointUsageError} If `settings` is malformed. No site is armed in that case.
   * @throws {FailpointUsageError} If `pause` or `delay` is set at a synchronous site. Likewise.
   */
  configure(settings: string): void {
    this.#readEnvironment()
    this.#apply(this.#parseSettings(settings))
  }

  /**
   * Disarms `site` and releases its held operations, or discards its pending setting. Has no effect on a
   * declared site that is not armed.
   *
   * @throws {FailpointUsageError} If the site is neither declared nor pending.
   */
  disarm(site: string): void {
    this.#readEnvironment()
    if (!this.#pending.delete(site)) this.#disarm(this.#stateOf(site))
  }

  /** Disarms every site, releases all held operations and discards all pending settings. */
  disarmAll(): void {
    this.#readEnvironment()
    this.#pending.clear()
    for (const state of this.#sites.values()) this.#disarm(state)
  }

  /**
   * Performs the action armed at `site`, if any. Call it where the fault should occur. Exceptions from a
   * callback propagate.
   *
   * @returns The result of a `return` action or a callback, and otherwise `undefined`.
   * @throws {FailpointError} If a `throw` action fires.
   * @throws {FailpointUsageError} If a `pause` action fires. A `delay` blocks the thread, like `sleep`.
   * @throws {FailpointUsageError} If a callback returns a promise.
   * @throws {AssertionError} If the site is not declared. Checked only while a site is armed or hits are
   *   counted.
   */
  hit(site: string): FailpointReturn | undefined {
    if (this.#slowPathReasons === 0) return undefined
    const action = this.#select(site)
    return action && perform(action, site)
  }

  /**
   * Like {@link hit}, for a site with `canHold` in asynchronous code. It returns a promise only if `pause` or
   * `delay` fires, so a caller that checks before it awaits pays no tick otherwise.
   *
   * @param releaseSignal Abort it when the operation's owner closes. That releases the operation, and later
   *   hits with this signal are not held.
   * @returns As for `hit`, or a promise that resolves when the operation may continue and never rejects.
   */
  hitAsync(site: string, releaseSignal?: AbortSignal): FailpointReturn | undefined | Promise<undefined> {
    if (this.#slowPathReasons === 0) return undefined
    const action = this.#select(site)
    if (action === undefined || !isHold(action)) return action && perform(action, site)
    if (releaseSignal?.aborted) return undefined
    return this.#holdsAt(site).add(action.kind === 'delay' ? action.durationMs : undefined, releaseSignal)
  }

  /**
   * Returns whether the next hit at `site` can perform `action`, so that a caller can avoid a blocking call.
   * @internal
   */
  mayPerform(site: string, action: 'pause' | 'delay'): boolean {
    if (this.#slowPathReasons === 0) return false
    return this.#stateOf(site).arming?.chain.maySelect(action) ?? false
  }

  /**
   * Resolves as soon as an operation is held at `site`, which may already be the case.
   *
   * @param options.signal Rejects the promise with its reason. For a time limit, use `AbortSignal.timeout`.
   * @throws {FailpointUsageError} If the site is not declared.
   * @throws {FailpointUsageError} If the site is synchronous.
   */
  async whenHeld(site: string, options: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
    await this.#holdsAt(site).whenHeld(options.signal)
  }

  /**
   * Lets the operations that are held at `site` continue, and returns their number. The site stays armed.
   *
   * @throws {FailpointUsageError} If the site is not declared.
   * @throws {FailpointUsageError} If the site is synchronous.
   */
  release(site: string): number {
    return this.#holdsAt(site).releaseAll()
  }

  /**
   * Enables or disables hit counting at disarmed sites. It is off by default because it forces every hit onto
   * the slow path. Disabling it keeps the counts.
   */
  countHits(enabled: boolean): void {
    this.#readEnvironment()
    if (this.#isCounting === enabled) return
    this.#isCounting = enabled
    this.#slowPathReasons += enabled ? 1 : -1
  }

  /**
   * Returns the sorted names of sites that are configured but not declared. Once all sites are declared,
   * these are misspellings, and `nearestDeclared` suggests corrections.
   */
  pending(): readonly string[] {
    this.#readEnvironment()
    return [...this.#pending.keys()].sort()
  }

  /**
   * @throws {FailpointUsageError} If a setting is {@link pending}.
   * @internal
   */
  assertNonePending(): void {
    const [site] = this.pending()
    if (site !== undefined) throw unknownSiteError(site, this.nearestDeclared(site))
  }

  /**
   * Returns the declared name most similar to `site`, or `undefined` if none is close.
   * @internal
   */
  nearestDeclared(site: string): string | undefined {
    this.#readEnvironment()
    return nearestName(site, [...this.#sites.keys()].sort())
  }

  #add({ name, description, onReturn, canHold = false }: FailpointSite): void {
    this.#sites.set(name, { site: { name, description, onReturn, canHold }, hits: 0, arming: undefined })
  }

  #holdsAt(site: string): Holds {
    const state = this.#stateOf(site)
    if (!state.site.canHold) throw cannotHoldError(site, 'site')
    state.holds ??= new Holds()
    return state.holds
  }

  /** Counts a hit and returns the action to perform, if any. */
  #select(site: string): FailpointAction | undefined {
    this.#readEnvironment()
    if (this.#slowPathReasons === 0) return undefined
    const state = this.#sites.get(site)
    if (state === undefined) fail(`failpoint site "${site}" was hit but never declared`)
    const { arming } = state
    if (arming !== undefined || this.#isCounting) state.hits += 1
    if (arming === undefined) return undefined
    // Update the counters first, because a callback may hit, arm or disarm this same site.
    arming.hits += 1
    return arming.chain.next()
  }

  #parseSettings(text: string): readonly FailpointSetting[] {
    const settings = parseSettings(text)
    for (const { site, terms } of settings) {
      const state = this.#sites.get(site)
      if (state !== undefined) checkHolds(state.site, terms)
    }
    return settings
  }

  #apply(settings: readonly FailpointSetting[]): void {
    for (const { site, terms } of settings) {
      this.#pending.set(site, terms)
      this.#armPending(site)
    }
  }

  /** Applies the pending setting for `name` if that site is declared. */
  #armPending(name: string): void {
    const state = this.#sites.get(name)
    const terms = this.#pending.get(name)
    if (state === undefined || terms === undefined) return
    this.#pending.delete(name)
    this.#armTerms(state, terms)
  }

  #armTerms(state: SiteState, terms: readonly ParsedTerm[]): Arming {
    checkHolds(state.site, terms)
    return this.#arm(state, formatActions(terms), terms)
  }

  #arm(state: SiteState, text: string, terms: readonly FailpointTerm[]): Arming {
    if (state.arming === undefined) this.#slowPathReasons += 1
    state.holds?.releaseAll()
    state.random ??= createRandom(this.seed, state.site.name)
    state.arming = { text, chain: new FailpointChain(terms, state.random), hits: 0 }
    return state.arming
  }

  #disarm(state: SiteState): void {
    if (state.arming === undefined) return
    state.holds?.releaseAll()
    state.arming = undefined
    this.#slowPathReasons -= 1
  }

  #stateOf(site: string): SiteState {
    this.#readEnvironment()
    const state = this.#sites.get(site)
    if (state === undefined) throw unknownSiteError(site, this.nearestDeclared(site))
    return state
  }

  /**
   * Applies the environment's settings once. Malformed settings throw on every use, so that catching the
   * first error cannot make a run proceed without its faults.
   */
  #readEnvironment(): void {
    const environment = this.#environment
    if (environment === undefined) return
    const settings = this.#parseSettings(environment.FAILPOINTS ?? '')
    const seed = environment.FAILPOINTS_SEED ?? ''
    if (seed !== '') this.#seed ??= parseSeed(seed)
    this.#environment = undefined
    this.#slowPathReasons -= 1
    this.#apply(settings)
    const usesRandom = settings.some(({ terms }) => terms.some(({ percent }) => percent !== undefined))
    if (usesRandom) writeLineToStderr(`failpoints: replay this run with FAILPOINTS_SEED=${this.seed}`)
  }
}

function checkHolds({ name, canHold }: FailpointSite, terms: readonly ParsedTerm[]): void {
  if (!canHold && terms.some(({ action }) => isHold(action))) throw cannotHoldError(name, 'site')
}
