/** Records a store's system calls and simulates a power failure at each crash point. */

import { join } from 'node:path'
import { chooseSurvivors, DiskState, type Survivors } from 'holdfast/disk'
import type { Guarantees } from '../core/adapter.ts'
import type { Source } from '../core/draw.ts'
import { formatEvents } from '../core/format-events.ts'
import { type Event, Oracle, type Violation } from '../core/oracle.ts'
import type { AnySubject } from '../core/subject.ts'
import { saveDisk } from '../trace/disk-image.ts'
import { checkRecovery, storeName } from './check-recovery.ts'
import type { RunRequest } from './child.ts'
import type { CoverageSampler } from './coverage-sampler.ts'
import { type RecordingOptions, recordRun } from './recorder.ts'

const maxConcurrentChecks = 2

interface PowerLossRunOptions
  extends Pick<RecordingOptions, 'target' | 'volatileFiles' | 'strace' | 'isPartial' | 'shell'> {
  readonly subject: AnySubject
  /** Randomness for sampling crash states. */
  readonly draw: Source
  /** The number of crash states to sample at each crash point. */
  readonly statesPerCrashPoint: number
  readonly sampler: CoverageSampler
  /** A signal that stops sampling when the time budget is spent. */
  readonly signal?: AbortSignal | undefined
  /** See {@link Guarantees}. */
  readonly syncsOnOpen?: boolean | undefined
  /** Cache of recovery results, keyed by the hash of the disk state. */
  readonly recoveries: Map<string, Promise<Event>>
}

/** One possible outcome of a power failure. */
export interface CrashState {
  /** The disk just before the power failure, including unsynced changes. */
  readonly disk: DiskState
  readonly survivors: Survivors
  /** The disk after the power failure. */
  readonly diskAfter: DiskState
  /** The hash of `diskAfter`. */
  readonly hash: string
  /** The oracle as of the crash point. It is shared, so copy it before recording events. */
  readonly oracle: Oracle
}

interface PowerLossFailure {
  readonly violation: Violation
  readonly events: readonly Event[]
  /** The crash state, or `undefined` if the violation did not involve a power failure. */
  readonly crash: CrashState | undefined
}

interface FailedCall {
  readonly call: string
  /** The position of the step that made the system call. */
  readonly at: number
}

export class PowerLossRun {
  readonly #options: PowerLossRunOptions
  readonly #oracle: Oracle
  /** The disk at the latest crash point. */
  #disk = DiskState.empty()
  /** The crash states sampled at the latest crash point. */
  #latest: CrashState[] = []
  readonly #runningChecks = new Set<Promise<void>>()
  readonly #cachedChecks: Promise<void>[] = []
  /** All crash states sampled so far. */
  readonly crashStates: CrashState[] = []
  /** System calls that failed with an injected error. */
  readonly failedCalls: FailedCall[] = []
  /** Whether a system call has failed since the store was opened. */
  #isFaulted = false
  /**
   * Set when a store without `syncsOnOpen` reopens with unsynced data after an I/O error. It may then lose
   * visible data, so the oracle can no longer check power failures.
   */
  #isUnverifiable = false
  /** The position of the current step. */
  #at = 0
  failure: PowerLossFailure | undefined

  /** @param oracle An oracle that has recorded the events leading to the initial disk state. */
  constructor(options: PowerLossRunOptions, oracle = new Oracle(options.subject)) {
    this.#options = options
    this.#oracle = oracle
  }

  /** Copies `disk` into the empty directory `root` and runs the history there. */
  async execute(root: string, history: Omit<RunRequest, 'directory'>, disk: DiskState): Promise<void> {
    saveDisk(disk, root)
    const request = { ...history, directory: join(root, storeName) }
    // Continue even after a violation, because the recording is only validated at its end.
    for await (const item of recordRun({ ...this.#options, request, disk })) {
      if (item.kind === 'crash-point') await this.#checkCrashPoint(item.disk)
      else if (item.kind === 'event') this.#onEvent(item.event)
      else if (item.kind === 'failed') {
        this.failedCalls.push({ call: item.call, at: this.#at })
        this.#isFaulted = true
        // A store may exit on an I/O error, and its crash states were already checked. It must not hang.
      } else if (!this.#isFaulted || item.exit.cause === 'timeout')
        this.#onEvent({ kind: 'unusable', text: `the process ${item.exit.description}` })
    }
    await Promise.all([...this.#runningChecks, ...this.#cachedChecks])
    if (this.failure?.crash !== undefined)
      this.failure = await this.#minimizeLoss(this.failure, this.failure.crash)
  }

  /** Checks recovery from the files that the process left, without a power failure. */
  async checkRestart(disk: DiskState): Promise<void> {
    if (this.failure !== undefined) return
    const oracle = this.#oracle.copy()
    await checkRecovery({ ...this.#options, disk, oracle, seed: 1 })
    if (oracle.violation !== undefined)
      this.failure = { violation: oracle.violation, events: this.#oracle.events, crash: undefined }
  }

  /** Restores lost changes one at a time while the failure persists, leaving only those that cause it. */
  async #minimizeLoss(failure: PowerLossFailure, before: CrashState): Promise<PowerLossFailure> {
    const { disk, survivors } = before
    for (const { number } of disk.pending()) {
      if (survivors.get(number) === 'whole') continue
      const restored = disk.complete(new Map([...survivors, [number, 'whole' as const]]))
      const diskAfter = disk.afterPowerLoss(restored)
      const oracle = before.oracle.copy()
      await checkRecovery({ ...this.#options, disk: diskAfter, oracle })
      if (oracle.violation === undefined) continue
      const crash = { ...before, survivors: restored, diskAfter, hash: diskAfter.hash() }
      return await this.#minimizeLoss({ ...failure, violation: oracle.violation, crash }, crash)
    }
    return failure
  }

  #onEvent(reported: Event): void {
    // The child cannot see injected errors and marks every call as faulted. Use the trace instead.
    const event = 'isFaulted' in reported ? { ...reported, isFaulted: this.#isFaulted } : reported
    // After an I/O error, opening may fail and closing does not guarantee durability.
    if (this.#isFaulted && (event.kind === 'unusable' || event.kind === 'closed')) return
    if (event.kind === 'opened') {
      const mayLoseVisibleData = this.#options.syncsOnOpen !== true && this.#disk.pending().length > 0
      this.#isUnverifiable ||= this.#isFaulted && mayLoseVisibleData
      // An I/O error during opening may have left the store read-only.
      this.#isFaulted = this.failedCalls.at(-1)?.at === this.#at
    }
    this.#oracle.record(event)
    if (event.kind === 'started') {
      this.#at = event.at
      // Starting a call only adds valid states, so there is nothing to recheck.
      return
    }
    const { violation, events } = this.#oracle
    if (violation !== undefined) this.failure ??= { violation, events, crash: undefined }
    if (this.#isUnverifiable) return
    const oracle = this.#oracle.copy()
    for (const crash of this.#latest) this.#cachedChecks.push(this.#checkCached({ ...crash, oracle }))
  }

  async #checkCrashPoint(disk: DiskState): Promise<void> {
    const { draw, statesPerCrashPoint, recoveries, signal } = this.#options
    this.#latest = []
    this.#disk = disk
    // Check at least one crash point, even if process startup used the entire time budget.
    const isOutOfTime = signal?.aborted === true && this.crashStates.length > 0
    if (this.failure !== undefined || this.#isUnverifiable || isOutOfTime) return
    const oracle = this.#oracle.copy()
    for (const chosen of chooseSurvivors(disk.pending(), statesPerCrashPoint, draw)) {
      const survivors = disk.complete(chosen)
      const diskAfter = disk.afterPowerLoss(survivors)
      const crash = { disk, survivors, diskAfter, hash: diskAfter.hash(), oracle }
      if (this.#latest.some(({ hash }) => hash === crash.hash)) continue
      // Always check the state that loses all unsynced changes: it must contain every acknowledged write.
      const isAlwaysChecked = survivors.size === 0 || recoveries.has(crash.hash)
      if (!isAlwaysChecked && !this.#options.sampler.shouldSample(classifyCrashState(crash), draw)) continue
      this.#latest.push(crash)
      this.crashStates.push(crash)
      if (recoveries.has(crash.hash)) this.#cachedChecks.push(this.#checkCached(crash))
      else await this.#startCheck(crash)
    }
  }

  /** Starts a recovery check once a slot is free, without waiting for its result. */
  async #startCheck(crash: CrashState): Promise<void> {
    while (this.#runningChecks.size >= maxConcurrentChecks) await Promise.race(this.#runningChecks)
    const { draw, recoveries } = this.#options
    const oracle = crash.oracle.copy()
    // Many crash states are similar, so test writes after recovery on only a third of them.
    const seed = draw(3) === 0 ? draw(1_000) : undefined
    const trial = checkRecovery({ ...this.#options, disk: crash.diskAfter, oracle, seed })
    recoveries.set(
      crash.hash,
      trial.then((item) => item.firstEvent),
    )
    const check = trial.then(() => {
      this.#runningChecks.delete(check)
      this.#recordFailure(crash, oracle)
    })
    this.#runningChecks.add(check)
  }

  /** Checks a cached recovery result against this crash state's oracle, whose expectations may differ. */
  async #checkCached(crash: CrashState): Promise<void> {
    const oracle = crash.oracle.copy()
    oracle.record((await this.#options.recoveries.get(crash.hash)) as Event)
    this.#recordFailure(crash, oracle)
  }

  #recordFailure(crash: CrashState, { violation }: Oracle): void {
    if (violation !== undefined) this.failure ??= { violation, events: crash.oracle.events, crash }
  }
}

/** Describes each unsynced system call and whether it was lost, persisted or torn. */
function describeUnsyncedCalls({ disk, survivors }: CrashState): string[] {
  const calls = disk.pending().map(({ number, text }) => {
    const survival = survivors.get(number)
    return `${survival === undefined ? 'lost' : survival === 'whole' ? 'persisted' : 'torn'}: ${text}`
  })
  return [...new Set(calls)]
}

/** Returns a key shared by similar crash states. It ignores numbers and repeated system calls. */
export function classifyCrashState(crash: CrashState): string {
  const calls = describeUnsyncedCalls(crash).map((call) => call.replaceAll(/[\da-f]*\d[\da-f-]*/g, '#'))
  return [...new Set(calls)].sort().join()
}

export function formatPowerLossTrace(failure: PowerLossFailure | undefined): string[] {
  if (failure === undefined) return []
  const { events, crash } = failure
  return crash === undefined
    ? formatEvents(events)
    : [...formatEvents(events), 'power failure', ...describeUnsyncedCalls(crash)]
}
