/**
 * Samples the state machine's checksum, so that replicas can compare their states. Batch boundaries differ
 * between replicas, so samples are taken at indexes that every replica can choose independently: the first
 * entry of each second of replicated time, and the last entry before the replica becomes idle.
 */
import { createHash } from 'node:crypto'
import { reportFailure } from 'holdfast'
import { formatValue } from 'holdfast/internal'
import type { Position } from 'holdfast/state-machine'
import { findFatalCause, toMachineFailure } from './errors.ts'
import { withMinVersion } from './machine.ts'
import type { ReplicaSettings } from './options.ts'

/** The checksum of a machine's state after one log entry. */
export interface StateChecksum {
  readonly index: number
  /** A digest of the result of the machine's `checksum`, as 16 hexadecimal digits. */
  readonly checksum: string
}

const intervalMs = 1000
const maxSamples = 8

export class Checksums {
  readonly #settings: ReplicaSettings
  #recent: readonly StateChecksum[] = []
  #sampledIndex = 0
  #sampledAt = Number.NEGATIVE_INFINITY
  /** The applied index at the last tick, and the time since which it has not changed. */
  #pause = { index: 0, since: 0 }

  constructor(settings: ReplicaSettings) {
    this.#settings = settings
  }

  /** The latest samples, oldest first. */
  get recent(): readonly StateChecksum[] {
    return this.#recent
  }

  /** Returns whether the entry that leads from `before` to `after` must end its batch and be sampled. */
  isDueAfter(before: Position, after: Position): boolean {
    const { machine, runtime } = this.#settings
    if (machine.checksum === undefined) return false
    if (Math.floor(before.time / intervalMs) === Math.floor(after.time / intervalMs)) return false
    // A replay passes many seconds at once, and a checksum may have to read the entire state.
    return runtime.now() - this.#sampledAt >= intervalMs / 2
  }

  /** Returns true once for each pause in which the state has not been sampled. Call it on every tick. */
  isDueAtRest({ index }: Position): boolean {
    const { machine, runtime } = this.#settings
    if (index !== this.#pause.index) this.#pause = { index, since: runtime.now() }
    if (machine.checksum === undefined || index === this.#sampledIndex) return false
    if (runtime.now() - this.#pause.since < intervalMs) return false
    this.#sampledIndex = index
    return true
  }

  /**
   * Samples the state, which must be at `position` and must not change during the call. If the machine's
   * `checksum` throws, the error is reported and the sample is skipped, because a bug there would otherwise
   * stop every member at the same entry. Only a storage failure or corruption is rethrown.
   */
  async sample(position: Position): Promise<void> {
    const { machine, runtime, observer, name } = this.#settings
    const { index } = position
    this.#sampledIndex = index
    this.#sampledAt = runtime.now()
    try {
      const checksum = digest(await machine.checksum?.(withMinVersion(position, machine)))
      this.#recent = [...this.#recent, { index, checksum }].slice(-maxSamples)
    } catch (error) {
      if (findFatalCause(error)) throw toMachineFailure(index, error)
      reportFailure(observer, { log: name, store: 'replica', operation: 'checksum', error })
    }
  }

  /** Forgets the samples of a state that has been replaced. */
  clear(): void {
    this.#recent = []
  }
}

function digest(value: unknown): string {
  if (typeof value !== 'number' && typeof value !== 'string')
    throw new TypeError(`checksum must return a number or a string, got ${formatValue(value)}`)
  return createHash('sha256').update(String(value)).digest('hex').slice(0, 16)
}
