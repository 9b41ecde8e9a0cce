/**
 * The time at which reads see the state. Under an engine, it is the applied time, so that all replicas agree.
 * Without one, nothing may advance the applied time for a long while, so reads also follow the system's clock.
 *
 * This clock only hides keys. Collection, snapshots and watches keep to the applied time, so no key is lost if the
 * caller of a reopened store turns out to have a clock of its own.
 */
import type { StateBackend } from '../backend.ts'

type ClockedState = Pick<StateBackend, 'applied' | 'storeId'>

export class ReadClock {
  /** Where the batches since the store was opened have got their time. `caller` is final. */
  #source: 'system' | 'caller' | undefined
  /** The latest reading of the system's clock. */
  #systemTime = 0

  timeOfRead(state: ClockedState): number {
    const { time } = state.applied
    return this.#followsSystem(state) ? Math.max(time, this.#readSystemTime()) : time
  }

  /** Returns the time for a batch whose caller has passed none. No earlier read has seen a later one. */
  timeOfBatch(): number {
    this.#source ??= 'system'
    return this.#source === 'system' ? this.#readSystemTime() : Date.now()
  }

  /** Notes a batch whose time the caller has chosen. The system's clock says nothing about such times. */
  noteCallersTime(): void {
    this.#source = 'caller'
  }

  #followsSystem({ storeId, applied }: ClockedState): boolean {
    if (storeId !== '') return false
    // The files do not record the source. But only `applyBatch` can have given the state a term.
    return this.#source === undefined ? applied.term === 0 : this.#source === 'system'
  }

  #readSystemTime(): number {
    this.#systemTime = Math.max(this.#systemTime, Date.now())
    return this.#systemTime
  }
}
