/**
 * Records the long history once for `power-loss` and `io-errors`, because it costs more than all others. It
 * mostly waits for delayed syncs, so it starts first, and runs beside the other work.
 */
import { setTimeout } from 'node:timers/promises'
import { bulkSteps, seeded } from '../core/draw.ts'
import { drawLongHistory } from '../core/draw-steps.ts'
import { getMaxJobs } from '../core/parallel.ts'
import { newScenario, Recording } from '../recording/recording.ts'
import { inFreshProcesses, usesFreshProcesses } from '../recording/storage-process.ts'
import type { Target } from '../recording/target.ts'
import { emptyTrial, type Trial } from './fault-mode.ts'
import { noFault } from './injection.ts'

const stepsPerPause = 100
const progressIntervalMs = 500

/** Only one is kept for later tests, because a recording can take hundreds of megabytes. */
let latest: LongHistory | undefined

export class LongHistory {
  readonly #key: string
  readonly #target: Target
  readonly #seed: number
  #recording: Promise<Recording> | undefined
  readonly #controller = new AbortController()
  #users = 0
  #stepCount = 0
  #isSettled = false

  /** Starts the recording, unless another test has. The caller must call {@link release}. */
  static acquire(target: Target, seed: number): LongHistory {
    const { kind, adapterUrl, fileSystem, recorder } = target
    const key = JSON.stringify([kind, adapterUrl, fileSystem, recorder, seed, usesFreshProcesses()])
    if (latest === undefined || latest.#key !== key) latest = new LongHistory(key, target, seed)
    latest.#users += 1
    return latest
  }

  private constructor(key: string, target: Target, seed: number) {
    this.#key = key
    this.#target = target
    this.#seed = seed
    // With one job, it would delay every finding of the short histories. `wait` reports a rejection.
    if (getMaxJobs() > 1) this.#start().catch(() => undefined)
  }

  /** Returns the recording. Until that has ended, yields its progress, which also lets the test be stopped. */
  async *wait(): AsyncGenerator<Trial, Recording> {
    const recording = this.#start()
    const settled = recording.catch(() => undefined)
    while (!this.#isSettled) {
      const [done, all] = [this.#stepCount, bulkSteps].map((count) => count.toLocaleString('en'))
      yield { ...emptyTrial, activity: `long history, ${done} of ${all} calls` }
      await Promise.race([settled, setTimeout(progressIntervalMs, undefined, { ref: false })])
    }
    return await recording
  }

  /** Cancels the recording if it is still running, and no other test needs it. */
  release(): void {
    this.#users -= 1
    if (this.#users > 0 || this.#isSettled) return
    this.#controller.abort()
    if (latest === this) latest = undefined
  }

  #start(): Promise<Recording> {
    // In a reused process, the number of jobs would decide which histories have run before.
    this.#recording ??= inFreshProcesses(() => this.#record()).finally(() => {
      this.#isSettled = true
    })
    return this.#recording
  }

  async #record(): Promise<Recording> {
    const isLongEnough = (recording: Recording, stepCount: number): boolean => {
      this.#stepCount = stepCount
      return hasWrittenEnough(recording)
    }
    return await Recording.of(await newScenario(this.#target, drawLongHistory(seeded(this.#seed))), {
      strace: { ...noFault.strace, delaysSyncs: true },
      pauses: { stepsPerPause, isLongEnough },
      signal: this.#controller.signal,
    })
  }
}

/** The history is long in order to reach a compaction, which a store must start before it has written this much. */
export const compactionBytes = 2 ** 20
const compactionChances = 16

/**
 * Checks whether the store has written enough to have had `compactionChances` chances to compact, one for
 * each `compactionBytes`. This ends the history early for a store with high write amplification, such as a
 * B-tree. One step counts as at most one chance, because it may only have preallocated a large file.
 */
function hasWrittenEnough({ syscalls }: Recording): boolean {
  const lastChance = { at: -1, bytesSince: 0 }
  let chances = 0
  for (const { at, written } of syscalls) {
    if (written === undefined || at === lastChance.at) continue
    lastChance.bytesSince += written.to - written.from
    if (lastChance.bytesSince < compactionBytes) continue
    Object.assign(lastChance, { at, bytesSince: 0 })
    chances += 1
  }
  return chances >= compactionChances
}
