/**
 * Runs a history against a store in the current process, injecting faults at failpoints and reopening the
 * store after each close or crash. Child processes use the same code, and can pass `kill` to crash for real.
 */

import { setImmediate } from 'node:timers/promises'
import { FailpointRegistry } from 'holdfast/failpoints'
import { Draw, recorded, type Source, type StepChoices, seeded } from './draw.ts'
import { errorCodes, factsOf } from './error-facts.ts'
import {
  type Action,
  type Event,
  type Observation,
  Oracle,
  type ReadError,
  type Violation,
} from './oracle.ts'
import {
  type AnySubject,
  type CallResult,
  PendingResult,
  type StopMethod,
  type StoreDriver,
} from './subject.ts'
import { type TraceStep, toTraceSteps } from './trace-steps.ts'
import { callTimeoutSeconds, startWatchdog } from './watchdog.ts'

/**
 * The first choice of a step selects its fault. 0 injects none, 1 to 3 inject these faults at the step's
 * first failpoint hit, 4 to 6 at the second hit, and so on.
 */
const faults = ['crashes', 'fails', 'fails with EIO'] as const

/** Lists every non-zero fault choice for a step that hits failpoints `hits` times. */
export const listFaultChoices = (hits: number): number[] =>
  Array.from({ length: hits * faults.length }, (_, at) => at + 1)

/** Returns the choice that injects `fault` at a step's failpoint hit number `hit`, from 1. */
export const choiceForFault = (hit: number, fault: (typeof faults)[number]): number =>
  (hit - 1) * faults.length + faults.indexOf(fault) + 1

const actionWeights = { call: 28, wait: 1, tick: 1, reopen: 2, crash: 2 } as const

/** Returns the simplest choices that generate an action of this kind. */
export function choicesForAction(kind: Action['kind']): StepChoices {
  const names = Object.keys(actionWeights) as Action['kind'][]
  return [0, names.slice(0, names.indexOf(kind)).reduce((sum, name) => sum + actionWeights[name], 0)]
}

/** The first choice of a step normally selects a fault. This reserved value marks a bulk step instead. */
const bulkChoice = 36 ** 3 - 1

/**
 * Returns the choices of a bulk step, whose call is derived from `seed` and the step's position. Thousands of
 * steps can therefore have identical choices, which a replay token stores once with a repeat count.
 */
export const choicesForBulkCall = (seed: number): StepChoices => [bulkChoice, seed]

/** Returns the action for the zero-based step `at`, given the model state. `undefined` ends the history. */
export type Script = (state: unknown, at: number) => Action | undefined

/** Creates a script that draws each step from `sourceAt(at)`. */
export function drawScript(subject: AnySubject, sourceAt: (at: number) => Source | undefined): Script {
  return (state, at) => {
    const source = sourceAt(at)
    if (source === undefined) return undefined
    const draw = new Draw(source)
    if (draw.below(Number.MAX_SAFE_INTEGER) === bulkChoice) {
      const bulk = new Draw(seeded(draw.below(2 ** 32) + at), true)
      return { kind: 'call', call: subject.next(state, bulk, at + 1), choices: draw.choices }
    }
    const kind = draw.weighted(actionWeights)
    const call = kind === 'call' ? subject.next(state, draw, at + 1) : undefined
    return { kind, call, choices: draw.choices }
  }
}

export const replayScript = (subject: AnySubject, steps: readonly StepChoices[]): Script =>
  drawScript(subject, (at) => steps[at] && recorded(steps[at]))

export interface RunResult {
  readonly violation: Violation | undefined
  /** The steps that were executed. */
  readonly steps: readonly StepChoices[]
  /** A human-readable description of the steps. */
  readonly trace: readonly TraceStep[]
  /** The number of failpoint hits in each step. */
  readonly hits: readonly number[]
  readonly acknowledged: number
}

export interface RunOptions {
  /** The initial model state, assumed to be durable. Default: an empty store. */
  readonly start?: unknown
  /** The position of the first step. Default 0. */
  readonly from?: number
  readonly onEvent?: (event: Event) => void
  /** Kills the process at each crash in the history. Default: simulate the crash and reopen the store. */
  readonly kill?: (() => never) | undefined
  /** Whether transient system call errors are injected from outside the process, bypassing the failpoints. */
  readonly hasExternalFaults?: boolean | undefined
  /** Whether to close a store that an external fault has left unreadable. Default: crash it. */
  readonly closesAfterError?: boolean | undefined
  /** Whether to read the entire store only after opening and after errors. Default: after every call. */
  readonly readsRarely?: boolean | undefined
  /** Whether each step waits for its pending writes, so that it also observes their failures. */
  readonly awaitsWrites?: boolean | undefined
  /** Checks for asynchronous I/O that is running outside the thread pool. */
  readonly isBusy?: (() => boolean) | undefined
  /** Lets the store's background work advance by one step. Default: turn the event loop once. */
  readonly tick?: (() => Promise<void>) | undefined
}

class HangError extends Error {
  override readonly name = 'HangError'
  readonly code = errorCodes.hang
}

/**
 * Passes failpoint hits to `intercept`. Arming each failpoint by name would miss those that a store defines
 * itself, because their names are unknown until they are hit.
 */
class InterceptingRegistry extends FailpointRegistry {
  readonly #intercept: FailpointRegistry['hit']

  constructor(intercept: FailpointRegistry['hit']) {
    super({ seed: 0 })
    this.#intercept = intercept
  }

  override hit(site: string): ReturnType<FailpointRegistry['hit']> {
    return super.hit(site) ?? this.#intercept(site)
  }

  override hitAsync(site: string, releaseSignal?: AbortSignal): ReturnType<FailpointRegistry['hitAsync']> {
    return super.hitAsync(site, releaseSignal) ?? this.#intercept(site)
  }
}

export class Run {
  readonly #subject: AnySubject
  readonly #directory: string
  readonly #options: RunOptions
  readonly #failpoints = new InterceptingRegistry((site) => this.#hit(site))
  readonly #oracle: Oracle
  #storage: StoreDriver<unknown> | undefined
  /** Writes whose promise has not settled. */
  readonly #pending = new Set<Promise<unknown>>()
  /** Failpoint hits in the current step. `undefined` suspends counting and fault injection. */
  #hits: number | undefined
  #fault = 0
  #isFaulted = false
  /** Whether an injected fault has yet to surface. A fault in background work only fails a later call. */
  #hasLatentFault = false
  /** The oracle's count of unexpected results when the latest fault was injected. */
  #unexpectedBeforeFault = 0
  /** The error from the last failed observation. */
  #readError: ReadError = { name: '' }
  /** Whether a failpoint simulated a crash. Later results from that store instance are ignored. */
  #hasCrashed = false
  /** Whether a pending write has failed since the last observation, and may have been rolled back. */
  #hasFailedWrite = false
  /** Whether the store is closed if the latest fault leaves it unreadable. Applications do that, or else exit. */
  #closesAfterError: boolean

  constructor(subject: AnySubject, directory: string, options: RunOptions = {}) {
    this.#subject = subject
    this.#directory = directory
    this.#options = options
    this.#closesAfterError = options.closesAfterError ?? false
    this.#oracle = new Oracle(subject, options.start)
  }

  async execute(script: Script): Promise<RunResult> {
    const [steps, hits]: [StepChoices[], number[]] = [[], []]
    await this.#open()
    for (let at = this.#options.from ?? 0; this.#oracle.violation === undefined; at++) {
      const drawn = script(this.#oracle.state, at)
      if (drawn === undefined) break
      const mustClose = drawn.kind === 'crash' && !this.#options.kill && !this.#has('simulateCrash')
      const action: Action = mustClose ? { ...drawn, kind: 'reopen' } : drawn
      steps.push(action.choices)
      this.#emit({ kind: 'started', at, action })
      this.#fault = action.choices[0] ?? 0
      this.#hits = 0
      this.#isFaulted = this.#hasLatentFault || this.#options.hasExternalFaults === true
      await this.#perform(at, action)
      // Blocking calls never turn the event loop, and a long history has no steps that do.
      if (action.choices[0] === bulkChoice) await this.#tick()
      hits.push(this.#hits)
    }
    this.#hits = undefined
    await this.#stop(this.#detach(), 'close')
    await this.#waitForIo()
    const { violation, events, acknowledged } = this.#oracle
    return { violation, steps, trace: toTraceSteps(events), hits, acknowledged }
  }

  async #perform(at: number, { kind, call }: Action): Promise<void> {
    if (kind === 'reopen') await this.#reopen()
    else if (kind === 'crash') await this.#crash(this.#options.kill)
    else if (kind === 'call') await this.#end(await this.#call(at, call))
    else {
      await (kind === 'wait' ? Promise.all(this.#pending) : this.#tick())
      await this.#end({ returned: undefined })
    }
  }

  #tick(): Promise<void> {
    return this.#options.tick?.() ?? setImmediate()
  }

  async #call(at: number, call: unknown): Promise<CallResult> {
    const onDurablePart = (part: number) => this.#emit({ kind: 'part-durable', at, part })
    const result = await attempt(() => this.#storage?.perform(call, onDurablePart))
    if (!('returned' in result && result.returned instanceof PendingResult)) return result
    this.#trackPending(at, result.returned)
    return { isPending: true }
  }

  #trackPending(at: number, { durable }: PendingResult): void {
    const storage = this.#storage
    const settled = attempt(() => durable).then((result) => {
      this.#pending.delete(settled)
      this.#hasFailedWrite ||= 'threw' in result
      // Ignore writes that settle after their store has crashed or been replaced.
      if (storage === this.#storage && !this.#hasCrashed)
        this.#emit({ kind: 'settled', at, result, isFaulted: this.#isFaulted })
    })
    this.#pending.add(settled)
  }

  async #end(result: CallResult): Promise<void> {
    // Writes queued after a fault fail too. Await them so that their failures are attributed to this step.
    if (this.#fault > 0 || this.#hasLatentFault || this.#options.awaitsWrites)
      await Promise.all(this.#pending)
    if (this.#options.readsRarely && !('threw' in result) && !this.#hasFailedWrite)
      return this.#emit({ kind: 'ended', result, isFaulted: this.#isFaulted, isUnobserved: true })
    const observation = this.#hasCrashed ? undefined : await this.#observe()
    if (!this.#hasCrashed)
      this.#emit({
        kind: 'ended',
        result,
        isFaulted: this.#isFaulted,
        ...(observation ?? { readError: this.#readError }),
      })
    // An error that the model predicts is not the fault's.
    const hasSurfaced = this.#oracle.unexpectedResults > this.#unexpectedBeforeFault
    this.#hasLatentFault = this.#isFaulted && !hasSurfaced && observation !== undefined
    if (observation !== undefined || this.#oracle.violation !== undefined) return
    const closes = (this.#closesAfterError && !this.#hasCrashed) || !this.#has('simulateCrash')
    await (closes ? this.#reopen({ isPoisoned: true }) : this.#crash())
  }

  /**
   * A close that succeeds must have made all data durable, unless the store is poisoned, which an external fault
   * may do unnoticed. After a fault, the close may also fail. But it must end, and must do no harm.
   */
  async #reopen({ isPoisoned = this.#options.hasExternalFaults === true } = {}): Promise<void> {
    const result = await this.#stop(this.#storage, 'close')
    if (this.#hasCrashed) return await this.#crash()
    if ('threw' in result) {
      this.#reportFailedStop('close', result)
      return await this.#crash()
    }
    if (isPoisoned || !this.#has('close')) this.#detach()
    else this.#emit({ kind: 'closed' })
    this.#emit({ kind: 'reopening' })
    await this.#open()
  }

  async #crash(kill?: () => never): Promise<void> {
    kill?.()
    // After a failed close, a second one is the only way left to release the store's locks.
    const method = this.#has('simulateCrash') ? 'simulateCrash' : 'close'
    const result = await this.#stop(this.#detach(), method)
    if ('threw' in result) this.#reportFailedStop(method, result)
    if (this.#oracle.violation !== undefined) return
    this.#emit({ kind: 'reopening' })
    await this.#open()
  }

  async #open(): Promise<void> {
    await this.#waitForIo()
    const wasFaulted = this.#isFaulted
    const open = () =>
      attempt(async () => {
        this.#storage = await this.#subject.open(this.#directory, this.#failpoints)
      })
    let result = await open()
    // Retry once if an injected fault may have caused the failure.
    const mayBeInjected = this.#isFaulted !== wasFaulted || this.#options.hasExternalFaults === true
    if ('threw' in result && mayBeInjected && !result.facts?.isHang) {
      this.#emit({ kind: 'excused', text: `open failed: ${result.threw}` })
      this.#emit({ kind: 'reopening' })
      result = await open()
    }
    this.#hasCrashed = false
    this.#hasLatentFault = false
    if ('threw' in result) {
      this.#detach()
      this.#emit({
        kind: 'unusable',
        source: 'open',
        text: `open failed: ${result.threw}`,
        facts: result.facts,
      })
      return
    }
    const observation = await this.#observe()
    if (observation === undefined)
      this.#emit({
        kind: 'unusable',
        source: 'read',
        text: `read failed after opening: ${this.#readError.name}`,
        facts: this.#readError.facts,
      })
    else this.#emit({ kind: 'opened', ...observation })
  }

  #hit(site: string): { value: string | undefined } | undefined {
    if (this.#hits === undefined || this.#isFaulted) return undefined
    this.#hits += 1
    if (Math.ceil(this.#fault / faults.length) !== this.#hits) return undefined
    this.#isFaulted = true
    this.#unexpectedBeforeFault = this.#oracle.unexpectedResults
    const fault = faults[(this.#fault - 1) % faults.length]
    this.#emit({ kind: 'faulted', text: `${site} ${fault}` })
    // Every hit gets both errors, so each is followed once by a crash and once by a close.
    this.#closesAfterError = fault === 'fails with EIO'
    if (fault !== 'crashes') return { value: fault === 'fails' ? undefined : 'EIO' }
    this.#hasCrashed = true
    throw new Error('Simulated crash')
  }

  /** Reads the entire store with fault injection suspended. Returns `undefined` if the read fails. */
  async #observe(): Promise<Observation | undefined> {
    this.#hasFailedWrite = false
    const hits = this.#hits
    this.#hits = undefined
    try {
      const observed = await this.#storage?.observe()
      return observed && { observed, durable: await this.#storage?.durable?.() }
    } catch (error) {
      this.#readError = { name: (error as Error).name, facts: factsOf(error) }
      return undefined
    } finally {
      this.#hits = hits
    }
  }

  #has(method: StopMethod): boolean {
    return !this.#subject.lacks?.includes(method)
  }

  /** Returns the open store, and ignores the results of its pending writes from now on. */
  #detach(): StoreDriver<unknown> | undefined {
    const storage = this.#storage
    this.#storage = undefined
    this.#pending.clear()
    return storage
  }

  #stop(storage: StoreDriver<unknown> | undefined, method: StopMethod): ReturnType<typeof attempt> {
    const how = method === 'close' ? 'close' : 'crash'
    if (storage !== undefined) this.#emit({ kind: 'stopping', how: this.#has(method) ? how : 'abandon' })
    return attempt(() => storage?.[method]())
  }

  #reportFailedStop(method: StopMethod, { threw, facts }: Extract<CallResult, { threw: string }>): void {
    const text = `${method} failed: ${threw}`
    if (this.#isFaulted && !facts?.isHang) this.#emit({ kind: 'excused', text })
    else this.#emit({ kind: 'unusable', source: 'close', text, facts })
  }

  /** A closed or crashed store keeps its lock until its writes finish. */
  async #waitForIo(): Promise<void> {
    const isPoolBusy = () => process.getActiveResourcesInfo().some((name) => name.startsWith('FSReq'))
    while (this.#options.isBusy?.() || isPoolBusy()) await setImmediate()
  }

  #emit(event: Event): void {
    this.#options.onEvent?.(event)
    this.#oracle.record(event)
  }
}

/** Returns the outcome of `body`, or a `HangError` if it does not settle. */
export async function attempt(body: () => unknown): Promise<Exclude<CallResult, { isPending: true }>> {
  let stop: (() => void) | undefined
  const timeout = new Promise<never>((_, reject) => {
    // Wait longer than an adapter does, because its error names the method.
    stop = startWatchdog(callTimeoutSeconds() + 2, () => reject(new HangError()))
  })
  try {
    return { returned: await Promise.race([body(), timeout]) }
  } catch (error) {
    const { name, inDoubt } = error as Error & { readonly inDoubt?: boolean }
    return { threw: name, inDoubt, facts: factsOf(error) }
  } finally {
    stop?.()
  }
}
