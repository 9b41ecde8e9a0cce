/** A point-in-time view with a timeout, so that a leaked view cannot retain deleted data forever. */
import { SnapshotError } from '../../base/index.ts'
import type { PinnedState } from '../backend.ts'
import type { AppliedState } from '../core/values.ts'
import type { ReadValue, ScanOptions, ScanResult, StateView } from '../types.ts'
import { readValue, scanState } from './reads.ts'

export class PinnedView implements StateView {
  readonly at: AppliedState
  readonly #pin: PinnedState
  readonly #timer: NodeJS.Timeout
  readonly #onRelease: () => void
  #isReleased = false

  constructor(pin: PinnedState, maxAgeMs: number, onRelease: () => void) {
    this.at = pin.applied
    this.#pin = pin
    this.#onRelease = onRelease
    this.#timer = setTimeout(() => this.release(), maxAgeMs)
    this.#timer.unref()
  }

  get(key: Uint8Array): ReadValue | undefined {
    return readValue(this.#pinned('get'), key)
  }

  scan(options: ScanOptions): ScanResult {
    return scanState(this.#pinned('scan'), options)
  }

  release(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    clearTimeout(this.#timer)
    this.#pin.release()
    this.#onRelease()
  }

  [Symbol.dispose](): void {
    this.release()
  }

  #pinned(operation: string): PinnedState {
    if (!this.#isReleased) return this.#pin
    const message = `Cannot ${operation}: the view at index ${this.at.index} was released or has expired. Create a new view`
    throw new SnapshotError({ snapshot: undefined, kind: 'closed' }, message)
  }
}
