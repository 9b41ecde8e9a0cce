/**
 * Checks a store against its model. The same two rules apply to every storage kind and fault mode:
 * - While the store runs, its results and visible state match the model.
 * - After a crash, it recovers the state left by the last durable call or by a later one, including the call
 *   in flight. A call that failed, or that an earlier restart recovered without syncing it, may or may not be
 *   part of that state (see `failed-writes.ts`).
 */

import { isDeepStrictEqual } from 'node:util'
import type { StepChoices } from './draw.ts'
import type { ErrorFacts } from './error-facts.ts'
import { type PastCall, statesAfterFailedWrites } from './failed-writes.ts'
import { describeMismatch, type Mismatch, matches } from './mismatch.ts'
import type { AnySubject, CallResult, ObservedState, Transition } from './subject.ts'

/** What reported an error. A `write` is the promise of an earlier call. */
export type ErrorSource = 'open' | 'read' | 'close' | 'recovery' | 'call' | 'write' | 'process'

export interface ReadError {
  readonly name: string
  readonly facts?: ErrorFacts | undefined
}

export interface Violation extends ErrorFacts, Pick<Mismatch, 'item' | 'excess'> {
  readonly rule: Mismatch['rule'] | 'wrong-result' | 'unusable'
  /** A one-sentence description of the mismatch. */
  readonly text: string
  readonly source?: ErrorSource | undefined
  /** The exit status with which a program's checker rejected the state, such as `code 1`. */
  readonly checkerStatus?: string | undefined
  /** For data that is missing or wrong, whether the history has calls that overlapped. */
  readonly followsOverlap?: boolean | undefined
}

/** One step of a history. */
export interface Action {
  /** `wait` awaits all pending writes. `tick` lets background work advance by one step. */
  readonly kind: 'call' | 'wait' | 'tick' | 'reopen' | 'crash'
  readonly call?: unknown
  /** The choices that generated this action. Empty if it was constructed directly. */
  readonly choices: StepChoices
}

/**
 * An event in a run. Events are plain data so that they can come from a child process or a system call trace.
 */
export type Event =
  /** A step started. `at` is its zero-based position in the history. */
  | { readonly kind: 'started'; readonly at: number; readonly action: Action }
  /**
   * The call returned or threw. `isFaulted` is set if a fault was injected. `observed` is absent if the store
   * was unreadable or was not read.
   */
  | ({
      readonly kind: 'ended'
      readonly result: CallResult
      readonly isFaulted: boolean
      /** The store was deliberately not read, so that its caches stay as the call left them. */
      readonly isUnobserved?: boolean
      readonly readError?: ReadError
    } & Partial<Observation>)
  /** The asynchronous write of step `at` settled. On success, it and all earlier writes are durable. */
  | {
      readonly kind: 'settled'
      readonly at: number
      readonly result: CallResult
      readonly isFaulted: boolean
    }
  /** One of the overlapping writes of step `at` was acknowledged before the step ended. */
  | { readonly kind: 'part-durable'; readonly at: number; readonly part: number }
  /** The run is about to stop the store. It can only `abandon` a store that has no method for that. */
  | { readonly kind: 'stopping'; readonly how: 'close' | 'crash' | 'abandon' }
  | { readonly kind: 'closed' }
  /** The run is about to open the store again, in the same process. */
  | { readonly kind: 'reopening' }
  /** A failure outside a call that an injected fault excuses, such as `close failed: EIO`. */
  | { readonly kind: 'excused'; readonly text: string }
  /** The store was opened and read. With `isUnsynced`, what it recovered need not be durable. */
  | ({ readonly kind: 'opened'; readonly isUnsynced?: boolean } & Observation)
  | {
      readonly kind: 'unusable'
      readonly source: ErrorSource
      readonly text: string
      readonly facts?: ErrorFacts | undefined
    }
  /** The store was stopped from outside, for example by a `power failure`. */
  | { readonly kind: 'crashed'; readonly text: string; readonly isPowerFailure?: boolean }
  /** A failpoint or the tracer injected a fault, for example `log.commit.before fails`. */
  | { readonly kind: 'faulted'; readonly text: string }

export const isClose = (event: { readonly kind: string; readonly how?: string }): boolean =>
  event.kind === 'stopping' && event.how === 'close'

/** Checks whether an event reports that the store did not answer in time. */
export function isHang(event: Event): boolean {
  const thrown = 'result' in event && 'threw' in event.result ? event.result : undefined
  const failures = [
    thrown,
    'readError' in event ? event.readError : undefined,
    'facts' in event ? event : undefined,
  ]
  return failures.some((failure) => failure?.facts?.isHang)
}

export interface Observation {
  readonly observed: ObservedState
  /** The durable index reported by the store. */
  readonly durable?: number | undefined
}

/** A state that recovery may produce, and the step that created it. */
interface Candidate {
  readonly state: unknown
  readonly at: number
}

interface InFlight {
  readonly call: unknown
  readonly at: number
  readonly transition: Transition<unknown>
  readonly durableParts: readonly number[]
  /** Whether the call's pending write has become durable, although its step has not ended yet. */
  readonly isAcknowledged: boolean
  /**
   * Returns the states that a crash or failure of this call may leave, ending with the fully applied one.
   * Computed lazily because there can be thousands.
   */
  outcomes(): readonly Candidate[]
}

/** Keeping every state of a long history would take quadratic space. */
const maxSeenStates = 128

export class Oracle {
  readonly #subject: AnySubject
  // Collections are replaced rather than mutated, because `copy()` shares them.
  /** The states that recovery may produce, oldest first. */
  #recoverable: readonly Candidate[]
  /** The latest states, used to distinguish resurrected data from phantom writes. */
  #seen: readonly unknown[]
  #inFlight: InFlight | undefined
  /** The expected transition of each step that has not ended, or whose write is pending. */
  #transitions: ReadonlyMap<number, Transition<unknown>> = new Map()
  /** Whether an already visible write has failed. The store may then roll back to any recoverable state. */
  #mayRollBack = false
  /** The states from which {@link state} was chosen at the last observation. */
  #candidates: readonly Candidate[] = []
  /** The calls since the first one that failed with an unknown outcome, or since an unsynced recovery. */
  #sinceFailure: readonly PastCall[] = []
  /** Lists the states that may be on disk, if the last restart recovered one of several without syncing it. */
  #unsyncedRecovery: (() => readonly unknown[]) | undefined
  /** Whether the power has failed since the store was last opened. */
  #hasLostPower = false
  /** The durable index that the store last reported. */
  #durable: number | undefined
  /**
   * The recorded events, of which the first `eventCount` belong to this oracle. `copy()` shares the array,
   * and `record` clones it if another oracle has appended to it in the meantime.
   */
  #events: Event[] = []
  eventCount = 0
  /** The model state that the store is currently in. */
  state: unknown
  /** The first violation detected. */
  violation: Violation | undefined
  /** The number of writes that the store has acknowledged as durable. */
  acknowledged = 0
  /** The number of calls and pending writes whose result differed from the model's, as after a fault. */
  unexpectedResults = 0

  /** @param start The initial model state, assumed to be durable. */
  constructor(subject: AnySubject, start: unknown = subject.initial) {
    this.#subject = subject
    this.#recoverable = [{ state: start, at: -1 }]
    this.#seen = [start]
    this.state = start
  }

  get events(): readonly Event[] {
    return this.#events.slice(0, this.eventCount)
  }

  copy(): Oracle {
    const copy = new Oracle(this.#subject)
    copy.#recoverable = this.#recoverable
    copy.#seen = this.#seen
    copy.#inFlight = this.#inFlight
    copy.#transitions = this.#transitions
    copy.#mayRollBack = this.#mayRollBack
    copy.#sinceFailure = this.#sinceFailure
    copy.#unsyncedRecovery = this.#unsyncedRecovery
    copy.#hasLostPower = this.#hasLostPower
    copy.#durable = this.#durable
    copy.#events = this.#events
    copy.eventCount = this.eventCount
    copy.state = this.state
    copy.acknowledged = this.acknowledged
    copy.unexpectedResults = this.unexpectedResults
    copy.violation = this.violation
    return copy
  }

  /** Whether the observation just made also fits another state, which may answer later calls differently. */
  isAmbiguous(): boolean {
    if (this.#candidates.length < 2) return false
    const observed = this.#subject.observe(this.state)
    return this.#candidates.some(
      ({ state }) => !isDeepStrictEqual(state, this.state) && this.#fits(state, observed),
    )
  }

  #fits(state: unknown, observed: ObservedState): boolean {
    const { trimIsHint, untrim } = this.#subject
    return matches(this.#subject, trimIsHint && untrim ? untrim(state, observed) : state, observed)
  }

  record(event: Event): void {
    // The close that cleans up after a violation has no part in it.
    if (event.kind === 'stopping' && this.violation !== undefined) return
    if (this.#events.length > this.eventCount) this.#events = this.#events.slice(0, this.eventCount)
    this.eventCount = this.#events.push(event)
    switch (event.kind) {
      case 'started':
        if (event.action.kind !== 'reopen' && event.action.kind !== 'crash') this.#begin(event)
        break
      case 'ended':
        this.#end(event)
        break
      case 'settled':
        this.#settle(event)
        break
      case 'part-durable':
        this.#acknowledgePart(event)
        break
      case 'closed':
        this.#recoverable = [{ state: this.state, at: -1 }]
        this.#sinceFailure = this.#sinceFailure.map(asDurable)
        break
      case 'opened':
        this.#open(event)
        break
      case 'unusable':
        this.#report('unusable', event.text, { source: event.source, ...event.facts })
        break
      case 'crashed':
        this.#hasLostPower ||= event.isPowerFailure === true
        break
      case 'stopping':
      case 'reopening':
      case 'excused':
      case 'faulted':
        break
      default:
        event satisfies never
    }
  }

  #hasDoubt(): boolean {
    return this.#sinceFailure.length > 0 || this.#unsyncedRecovery !== undefined
  }

  #open(event: Extract<Event, { kind: 'opened' }>): void {
    const before = this.copy()
    const usual = [...this.#recoverable, ...(this.#inFlight?.outcomes() ?? [])]
    const fits = (state: unknown): boolean => this.#fits(state, event.observed)
    // The writes in doubt have many possible combinations of outcomes. Enumerate them only if none of the
    // usual candidates matches the observation.
    const isUsual = !this.#hasDoubt() || usual.some(({ state }) => fits(state))
    const others = isUsual ? [] : this.#statesInDoubt(this.#hasLostPower, fits)
    this.#matchObservation([...usual, ...others.map((state) => ({ state, at: -1 }))], event)
    this.#unsyncedRecovery =
      event.isUnsynced && (usual.length > 1 || this.#hasDoubt())
        ? () => [...usual.map(({ state }) => state), ...before.#statesInDoubt(true)]
        : undefined
    this.#hasLostPower = false
    this.#inFlight = undefined
    this.#sinceFailure = []
    this.#recoverable = [{ state: this.state, at: -1 }]
  }

  /**
   * Lists the states that the writes in doubt may leave on disk (see `failed-writes.ts`). A write that the
   * last restart recovered without syncing it is in doubt only if `isPowerFailure` is set, because the page
   * cache survives any other crash.
   */
  #statesInDoubt(isPowerFailure: boolean, isWanted?: (state: unknown) => boolean): unknown[] {
    if (!this.#hasDoubt()) return []
    const calls = [...this.#sinceFailure]
    if (this.#inFlight?.call !== undefined) {
      const { at, call, durableParts, isAcknowledged } = this.#inFlight
      const outcome = isAcknowledged ? 'durable' : 'unknown'
      calls.push({ at, call, before: this.state, outcome, durableParts })
    }
    const recovered = isPowerFailure ? this.#unsyncedRecovery?.() : undefined
    const starts = recovered ?? calls.slice(0, 1).map(({ before }) => before)
    const isAllowed = (state: unknown): boolean =>
      this.#durable === undefined || (this.#subject.canRecoverTo?.(state, this.state, this.#durable) ?? true)
    return statesAfterFailedWrites(this.#subject, starts, calls, isWanted).filter(isAllowed)
  }

  #begin({ at, action }: Extract<Event, { kind: 'started' }>): void {
    const { state: current } = this
    const isCall = action.kind === 'call'
    const transition = isCall
      ? this.#subject.apply(current, action.call)
      : { state: current, result: { returned: undefined }, isDurable: false }
    const partialStates = () => (isCall ? (this.#subject.partialStates?.(current, action.call) ?? []) : [])
    let outcomes: readonly Candidate[] | undefined
    this.#inFlight = {
      at,
      transition,
      call: action.call,
      durableParts: [],
      isAcknowledged: false,
      outcomes: () => (outcomes ??= [...partialStates(), transition.state].map((state) => ({ state, at }))),
    }
    this.#transitions = new Map([...this.#transitions, [at, transition]])
    this.#seen = [...this.#seen.slice(1 - maxSeenStates), transition.state]
  }

  #acknowledgePart({ at, part }: Extract<Event, { kind: 'part-durable' }>): void {
    // A step that has timed out can still have writes running.
    if (this.#inFlight?.at !== at) return
    const { call, transition } = this.#inFlight
    const durableParts = [...this.#inFlight.durableParts, part]
    const partial = this.#subject.partialStates?.(this.state, call, durableParts) ?? []
    const outcomes = [...partial, transition.state].map((state) => ({ state, at }))
    this.#inFlight = { ...this.#inFlight, durableParts, outcomes: () => outcomes }
    this.#recoverable = outcomes
    this.acknowledged += 1
  }

  #end({
    result,
    isFaulted,
    isUnobserved,
    readError,
    ...observation
  }: Extract<Event, { kind: 'ended' }>): void {
    if (this.#inFlight === undefined) throw new Error('Received an "ended" event with no call in flight')
    const call = this.#inFlight
    const { at, transition, durableParts } = call
    this.#inFlight = undefined
    if (!('isPending' in result)) this.#forgetTransition(at)
    const before = this.state
    const isExpected = 'isPending' in result || isSameResult(transition.result, result)
    if (!isExpected) this.unexpectedResults += 1
    if (isExpected) this.#advance(call, 'isPending' in result)
    else if (!isFaulted || 'returned' in result)
      this.#reportWrongResult('call', 'the call', result, transition.result)
    // A failed call may have taken effect, unless the store reports `inDoubt: false` and is still readable.
    const isInDoubt =
      !isExpected &&
      (!('inDoubt' in result) || result.inDoubt !== false || observation.observed === undefined)
    if (call.call !== undefined && (isInDoubt || (isExpected && this.#hasDoubt()))) {
      const isDurable = 'isPending' in result ? call.isAcknowledged : transition.isDurable
      const outcome = isInDoubt ? 'unknown' : isDurable ? 'durable' : 'deferred'
      this.#sinceFailure = [...this.#sinceFailure, { at, call: call.call, before, outcome, durableParts }]
    }
    const outcomes = isInDoubt ? call.outcomes() : []
    this.#recoverable = [...this.#recoverable, ...outcomes]
    const current = isInDoubt && durableParts.length > 0 ? [] : [{ state: this.state, at }]
    const visible = [...(this.#mayRollBack ? this.#recoverable : []), ...current, ...outcomes]
    this.#mayRollBack = false
    if (observation.observed !== undefined) this.#matchObservation(visible, observation as Observation)
    else if (!isFaulted && !isUnobserved)
      this.#report('unusable', `read failed: ${readError?.name ?? 'unknown error'}`, {
        source: 'read',
        ...readError?.facts,
      })
  }

  #forgetTransition(at: number): void {
    this.#transitions = new Map([...this.#transitions].filter(([step]) => step !== at))
  }

  #advance({ at, transition, outcomes }: InFlight, isPending: boolean): void {
    const { state, isDurable } = transition
    if (isDurable && !isPending) this.acknowledged += 1
    if (isDurable && !isPending) this.#recoverable = [{ state, at }]
    else if (isDurable || state !== this.state) this.#recoverable = [...this.#recoverable, ...outcomes()]
    this.state = state
  }

  #settle({ at, result, isFaulted }: Extract<Event, { kind: 'settled' }>): void {
    const transition = this.#transitions.get(at)
    if (transition === undefined) throw new Error('Received a "settled" event for a step that never started')
    this.#forgetTransition(at)
    if (!isSameResult(transition.result, result)) {
      if (!isFaulted || 'returned' in result)
        this.#reportWrongResult('write', `the write of step ${at + 1}`, result, transition.result)
      this.unexpectedResults += 1
      this.#mayRollBack = true
    } else if (transition.isDurable) {
      this.acknowledged += 1
      this.#sinceFailure = this.#sinceFailure.map((past) => (past.at <= at ? asDurable(past) : past))
      // This write is durable, so earlier states are no longer valid after recovery.
      if (this.#inFlight?.at === at) {
        const outcomes = [{ state: transition.state, at }]
        this.#inFlight = { ...this.#inFlight, isAcknowledged: true, outcomes: () => outcomes }
        this.#recoverable = outcomes
      } else {
        const last = this.#recoverable.findLastIndex((candidate) => candidate.at <= at)
        this.#recoverable = this.#recoverable.slice(Math.max(0, last))
      }
    }
  }

  /** Moves to the newest candidate that matches the observation, or reports a violation if none does. */
  #matchObservation(candidates: readonly Candidate[], { observed, durable }: Observation): void {
    const found = candidates.findLast(({ state }) => this.#fits(state, observed))
    if (found === undefined) {
      this.#reportMismatch(candidates, observed)
      return
    }
    this.state = found.state
    this.#candidates = candidates
    this.#durable = durable
    const { canRecoverTo } = this.#subject
    if (durable === undefined || canRecoverTo === undefined) return
    if (!canRecoverTo(this.state, this.state, durable))
      this.#report('wrong-result', `the durable index ${durable} is beyond the end of the stored data`)
    this.#recoverable = this.#recoverable.filter(({ state }) => canRecoverTo(state, this.state, durable))
  }

  #reportMismatch(candidates: readonly Candidate[], found: ObservedState): void {
    const isComplete = this.#seen.length < maxSeenStates
    const seen = isComplete ? this.#seen.map((state) => this.#subject.observe(state)) : undefined
    const current = new Set(Object.values(this.#subject.observe(this.state)))
    // A value is written to only one place, so one that belongs elsewhere has never been here.
    const mayHaveExisted = (name: string, value: string | number): boolean =>
      seen?.some((observed) => observed[name] === value) ??
      !(`${value}`.includes('unrecognized') || (/^v\d/.test(`${value}`) && current.has(value)))
    const states = candidates.map(({ state }) => state)
    this.violation ??= {
      ...describeMismatch(this.#subject, states, found, mayHaveExisted),
      followsOverlap: this.events.some(({ kind }) => kind === 'part-durable'),
    }
  }

  #reportWrongResult(source: ErrorSource, label: string, result: CallResult, expected: CallResult): void {
    const facts = 'threw' in result ? result.facts : undefined
    if ('threw' in result && 'returned' in expected)
      this.#report('wrong-result', `${label} threw ${result.threw}`, { source, ...facts })
    const actual = formatCallResult(result, 'threw')
    const [actualText, expectedText] = excerptDifference(actual, formatCallResult(expected, 'thrown'))
    const text = `${label} ${actualText}, but should have ${expectedText}`
    // An excerpt does not identify an error.
    this.#report('wrong-result', text, {
      source: 'threw' in result && actualText === actual ? source : undefined,
      ...facts,
    })
  }

  #report(rule: Violation['rule'], text: string, details?: Omit<Violation, 'rule' | 'text'>): void {
    this.violation ??= { rule, text, ...details }
  }
}

const asDurable = (past: PastCall): PastCall =>
  past.outcome === 'deferred' ? { ...past, outcome: 'durable' } : past

function isSameResult(expected: CallResult, actual: CallResult): boolean {
  if ('threw' in expected)
    return 'threw' in actual && [expected.threw, ...(expected.orThrew ?? [])].includes(actual.threw)
  return (
    'returned' in expected &&
    'returned' in actual &&
    JSON.stringify(expected.returned ?? null) === JSON.stringify(actual.returned ?? null)
  )
}

/** Shortens long strings to the region around their first difference. */
function excerptDifference(a: string, b: string): readonly [string, string] {
  if (a.length + b.length < 400) return [a, b]
  const at = [...a].findIndex((character, index) => character !== b[index])
  const from = Math.max(0, at - 60)
  const part = (text: string): string =>
    text.length < 200 ? text : `returned ... ${text.slice(from, from + 200)} ...`
  return [part(a), part(b)]
}

function formatCallResult(result: CallResult, threw: 'threw' | 'thrown'): string {
  if ('threw' in result) return `${threw} ${result.threw}`
  return 'returned' in result ? `returned ${JSON.stringify(result.returned ?? null)}` : 'not returned yet'
}
