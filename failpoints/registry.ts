/**
 * The failpoint registry. Each registry belongs to one thread.
 *
 * While nothing is armed, a hit does not look up its site. Each site has its own random stream, so its
 * behavior for a given seed does not depend on other sites.
 */

import { isAsyncFunction } from 'node:util/types'
import {
  type FailpointAction,
  type FailpointCallback,
  type FailpointReturn,
  isHold,
  perform,
  refuseAtHit,
} from './actions.ts'
import { builtInSites } from './built-in-sites.ts'
import { FailpointChain, type FailpointTerm } from './chain.ts'
import { isErrnoName } from './errno.ts'
import {
  asyncCallbackError,
  cannotHoldError,
  checkOptionNames,
  FailpointUsageError,
  notAnErrnoError,
  unknownSiteError,
} from './errors.ts'
import {
  checkSiteSyntax,
  type FailpointSetting,
  formatActions,
  type ParsedTerm,
  parseActions,
  parseSeed,
  parseSettings,
  UINT32_MAX,
} from './grammar.ts'
import { Holds } from './holds.ts'
import { resembledSite } from './nearest-name.ts'
import { createRandom, type Random } from './random.ts'
import { writeLineToStderr } from './stderr.ts'

/** The description of a site, for {@link declareFailpoints}. */
export interface FailpointDeclaration {
  readonly name: string
  /** When the site is hit. */
  readonly description: string
  /** The effect of the `return` action. */
  readonly onReturn: string
  /** Whether the site is hit with `hitAsync`, and so can be armed with `pause` and `delay`. */
  readonly canHold: boolean
  /** Whether the value of `return` must name a system error, such as `EIO`. Default: any value is accepted. */
  readonly injectsErrno?: boolean | undefined
}

const declared = new Map<string, FailpointDeclaration>(builtInSites.map((site) => [site.name, site]))

/**
 * Makes every registry of this thread treat `sites` like the built-in sites: the registry lists them, rejects
 * misspellings of their names, and rejects `pause` and `delay` at those that are synchronous. Call this
 * function when your module loads, because settings that a registry has already read are not checked again.
 *
 * @throws {FailpointUsageError} If a name is malformed, or is or misspells a built-in one. No site is declared then.
 */
export function declareFailpoints(sites: readonly FailpointDeclaration[]): void {
  const builtInNames = builtInSites.map(({ name }) => name)
  for (const { name } of sites) {
    checkSiteSyntax(name)
    const builtIn = resembledSite(name, builtInNames)
    if (builtIn !== undefined) throw unknownSiteError(name, builtIn)
  }
  for (const site of sites) declared.set(site.name, site)
}

/** A named location in the code where a test can inject a fault, and its current state. */
export interface FailpointSite {
  /** Dot-separated words of letters, digits, `_` and `-`, such as `log.commit.before`. */
  readonly name: string
  /** When the site is hit. `undefined` unless it is built in or declared. */
  readonly description: string | undefined
  /** The effect of the `return` action at the site. `undefined` unless it is built in or declared. */
  readonly onReturn: string | undefined
  /** Whether the site can be armed with `pause` and `delay`. Always `true` for an undeclared site. */
  readonly canHold: boolean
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
  /** The site's random stream. It survives rearming, or `10%crash` would make the same choice each time. */
  readonly random: Random
  hits: number
  readonly holds: Holds
}

/**
 * Tracks the actions armed at failpoint sites. Your own sites need no declaration. Except for `hit` and
 * `hitAsync`, a method throws {@link FailpointUsageError} if a name is malformed or misspells a built-in site.
 * See `docs/failpoints.md` for that rule and the syntax.
 */
export class FailpointRegistry {
  readonly #sites = new Map<string, SiteState>()
  readonly #armed = new Map<string, Arming>()
  /** `undefined` once it has been applied. */
  #environment: FailpointEnvironment | undefined
  #seed: number | undefined
  #isCounting = false

  /**
   * @throws {RangeError} If the seed is not an unsigned 32-bit integer.
   * @throws {FailpointUsageError} If an option is unknown.
   */
  constructor(options: FailpointRegistryOptions = {}) {
    checkOptionNames(options, ['seed', 'environment'])
    const { seed, environment } = options
    if (seed !== undefined && !(Number.isInteger(seed) && seed >= 0 && seed <= UINT32_MAX)) {
      throw new RangeError(`Invalid failpoint seed: expected an integer from 0 to ${UINT32_MAX}, got ${seed}`)
    }
    this.#seed = seed
    this.#environment = environment
  }

  /** The seed in use. Pass it as the `seed` option or in FAILPOINTS_SEED to replay a run. */
  get seed(): number {
    this.readEnvironment()
    this.#seed ??= Math.floor(Math.random() * (UINT32_MAX + 1))
    return this.#seed
  }

  /** The number of armed sites, including those whose counts are exhausted. */
  get armedCount(): number {
    this.readEnvironment()
    return this.#armed.size
  }

  /**
   * Whether a hit has no effect at all, so that a caller can skip building the name of its site.
   * @internal
   */
  get isIdle(): boolean {
    return this.#armed.size === 0 && !this.#isCounting && this.#environment === undefined
  }

  /** Returns the built-in and declared sites, and any others that have been armed or counted, sorted by name. */
  sites(): readonly FailpointSite[] {
    this.readEnvironment()
    const names = new Set([...declared.keys(), ...this.#sites.keys()])
    return [...names].sort().map((name) => this.#describe(name))
  }

  /** @internal */
  statusOf(site: string): FailpointSite {
    this.readEnvironment()
    checkSite(site)
    return this.#describe(site)
  }

  /**
   * Arms `site`, replacing any previous actions and their remaining counts, and releasing held operations.
   *
   * @param actions A chain such as `2*off->crash`, or a callback.
   * @throws {FailpointUsageError} If `actions` is malformed, or is an `async` function.
   * @throws {FailpointUsageError} If `actions` has `pause` or `delay`, and the site is synchronous.
   * @throws {FailpointUsageError} If the site is built in, and the value of a `return` names no system error.
   */
  arm(site: string, actions: string | FailpointCallback): ArmedFailpoint {
    this.readEnvironment()
    checkSite(site)
    if (isAsyncFunction(actions)) throw asyncCallbackError(site)
    const arming =
      typeof actions !== 'function'
        ? this.#armTerms(site, parseActions(String(actions)))
        : this.#arm(site, 'callback', [
            { percent: undefined, count: undefined, action: { kind: 'callback', callback: actions } },
          ])
    const disarm = (): void => {
      if (this.#armed.get(site) === arming) this.#disarm(site)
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
   * Applies settings of the form `site=actions;site=actions`, leaving other sites unchanged.
   *
   * @throws {FailpointUsageError} If {@link arm} would refuse a setting. No site is armed in that case.
   */
  configure(settings: string): void {
    this.readEnvironment()
    for (const { site, terms } of parseValidSettings(settings)) this.#armTerms(site, terms)
  }

  /** Disarms `site` and releases its held operations. Has no effect if it is not armed. */
  disarm(site: string): void {
    this.readEnvironment()
    checkSite(site)
    this.#disarm(site)
  }

  /** Disarms every site and releases all held operations. */
  disarmAll(): void {
    this.readEnvironment()
    for (const site of this.#armed.keys()) this.#disarm(site)
  }

  /**
   * Performs the action armed at `site`, if any. Call it where the fault should occur. Exceptions from a
   * callback propagate.
   *
   * @returns The result of a `return` action or a callback, and otherwise `undefined`.
   * @throws {FailpointError} If a `throw` action fires.
   * @throws {FailpointUsageError} If a `pause` action fires. A `delay` blocks the thread, like `sleep`.
   * @throws {FailpointUsageError} If a callback returns an invalid result, such as a promise.
   */
  hit(site: string): FailpointReturn | undefined {
    const action = this.#select(site)
    return action && performChecked(action, site)
  }

  /**
   * Like {@link hit}, for a site in asynchronous code. It returns a promise only if `pause` or `delay` fires.
   * Await the result only if it is a promise, to avoid an extra microtask when neither fires.
   *
   * @param releaseSignal Abort it when the operation's owner closes. That releases the operation, and later
   *   hits with this signal are not held.
   * @returns As for `hit`, or a promise that resolves when the operation may continue and never rejects.
   */
  hitAsync(site: string, releaseSignal?: AbortSignal): FailpointReturn | undefined | Promise<undefined> {
    const action = this.#select(site)
    if (action === undefined || !isHold(action)) return action && performChecked(action, site)
    if (releaseSignal?.aborted) return undefined
    return this.#stateOf(site).holds.add(
      action.kind === 'delay' ? action.durationMs : undefined,
      releaseSignal,
    )
  }

  /** Returns whether the next hit at `site` can perform `action`, so that a caller can avoid a blocking call. */
  mayPerform(site: string, action: 'pause' | 'delay'): boolean {
    return this.armedCount > 0 && (this.#armed.get(site)?.chain.maySelect(action) ?? false)
  }

  /**
   * Resolves as soon as an operation is held at `site`, which may already be the case.
   *
   * @param options.signal Rejects the promise with its reason. For a time limit, use `AbortSignal.timeout`.
   * @throws {FailpointUsageError} If the site is synchronous, or an option is unknown.
   */
  async whenHeld(site: string, options: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
    checkOptionNames(options, ['signal'])
    await this.#holdsAt(site).whenHeld(options.signal)
  }

  /**
   * Lets the operations that are held at `site` continue, and returns their number. The site stays armed.
   *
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
    this.readEnvironment()
    this.#isCounting = enabled
  }

  /**
   * Applies the environment's settings once. Invalid settings throw on every use, so that catching the first
   * error cannot make a run proceed without its faults.
   * @internal
   */
  readEnvironment(): void {
    const environment = this.#environment
    if (environment === undefined) return
    const settings = parseVariable('FAILPOINTS', () => parseValidSettings(environment.FAILPOINTS ?? ''))
    const seed = environment.FAILPOINTS_SEED ?? ''
    if (seed !== '') this.#seed ??= parseVariable('FAILPOINTS_SEED', () => parseSeed(seed))
    this.#environment = undefined
    for (const { site, terms } of settings) {
      const { text } = this.#armTerms(site, terms)
      writeLineToStderr(
        `failpoints: armed ${site}=${text}${declared.has(site) ? '' : ' (not a built-in site)'}`,
      )
    }
    const usesRandom = settings.some(({ terms }) => terms.some(({ percent }) => percent !== undefined))
    if (usesRandom) writeLineToStderr(`failpoints: replay this run with FAILPOINTS_SEED=${this.seed}`)
  }

  /** Counts a hit and returns the action to perform, if any. */
  #select(site: string): FailpointAction | undefined {
    if (this.isIdle) return undefined
    this.readEnvironment()
    const arming = this.#armed.get(site)
    if (arming !== undefined || this.#isCounting) this.#stateOf(site).hits += 1
    if (arming === undefined) return undefined
    // Update the counters first, because a callback may hit, arm or disarm this same site.
    arming.hits += 1
    return arming.chain.next()
  }

  #armTerms(site: string, terms: readonly ParsedTerm[]): Arming {
    checkActions(site, terms)
    return this.#arm(site, formatActions(terms), terms)
  }

  #arm(site: string, text: string, terms: readonly FailpointTerm[]): Arming {
    const { holds, random } = this.#stateOf(site)
    holds.releaseAll()
    const arming = { text, chain: new FailpointChain(terms, random), hits: 0 }
    this.#armed.set(site, arming)
    return arming
  }

  #disarm(site: string): void {
    if (this.#armed.delete(site)) this.#stateOf(site).holds.releaseAll()
  }

  #holdsAt(site: string): Holds {
    if (!this.statusOf(site).canHold) throw cannotHoldError(site, 'site')
    return this.#stateOf(site).holds
  }

  #stateOf(site: string): SiteState {
    const state = this.#sites.get(site) ?? {
      random: createRandom(this.seed, site),
      hits: 0,
      holds: new Holds(),
    }
    this.#sites.set(site, state)
    return state
  }

  #describe(name: string): FailpointSite {
    const { description, onReturn, canHold = true } = declared.get(name) ?? {}
    const { hits = 0, holds } = this.#sites.get(name) ?? {}
    const armed = this.#armed.get(name)?.text
    return { name, description, onReturn, canHold, hits, held: holds?.count ?? 0, armed }
  }
}

/**
 * The process-wide registry, which stores use by default. Each worker thread has its own. It reads the
 * FAILPOINTS and FAILPOINTS_SEED environment variables on first use, not on import.
 *
 * @throws {FailpointUsageError} On every use, if either variable is invalid.
 */
export const failpoints: FailpointRegistry = new FailpointRegistry({ environment: process.env })

function parseValidSettings(text: string): readonly FailpointSetting[] {
  const settings = parseSettings(text)
  for (const { site, terms } of settings) {
    checkSite(site)
    checkActions(site, terms)
  }
  return settings
}

/** Compares with the built-in and declared sites only, so that the result does not depend on which have been hit. */
function checkSite(site: string): void {
  if (declared.has(site)) return
  checkSiteSyntax(site)
  const builtIn = resembledSite(site, [...declared.keys()])
  if (builtIn !== undefined) throw unknownSiteError(site, builtIn)
}

function checkActions(site: string, terms: readonly ParsedTerm[]): void {
  for (const { action } of terms) {
    if (isHold(action) && declared.get(site)?.canHold === false) throw cannotHoldError(site, 'site')
    if (action.kind === 'return' && isMistyped(site, action.value)) throw notAnErrnoError(site, action.value)
  }
}

/** The value that a callback returns cannot be checked any earlier. */
function performChecked(action: FailpointAction, site: string): FailpointReturn | undefined {
  const result = perform(action, site)
  if (isMistyped(site, result?.value)) refuseAtHit(notAnErrnoError(site, result.value))
  return result
}

/** Such a value would inject a harmless rejection, instead of the error that the test means. */
const isMistyped = (site: string, value: string | undefined): value is string =>
  value !== undefined && declared.get(site)?.injectsErrno === true && !isErrnoName(value)

/** Names the variable in an error, which reaches the user from whichever call first uses the registry. */
function parseVariable<T>(name: keyof FailpointEnvironment, parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    if (!(error instanceof FailpointUsageError)) throw error
    throw new FailpointUsageError(error.code, `In the environment variable ${name}: ${error.message}`)
  }
}
