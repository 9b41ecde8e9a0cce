/** A point-in-time view with a timeout, so that a leaked view cannot retain deleted data forever. */
import { SnapshotError } from '../../../base/index.ts'
import type { PinnedState } from '../backend.ts'
import type { AppliedState } from '../commands/values.ts'
import type { ReadValue, ScanOptions, ScanResult, StateView } from '../types.ts'
import { readValue, scanState } from './reads.ts'

const maxAgeMs = 10_000

interface ViewHooks {
  readonly onRelease: () => void
  /** Receives the error of each failed read. */
  readonly onError: (error: unknown) => void
}

export class PinnedView implements StateView {
  readonly at: AppliedState
  readonly #pin: PinnedState
  readonly #timer: NodeJS.Timeout
  readonly #hooks: ViewHooks
  #isReleased = false

  constructor(pin: PinnedState, hooks: ViewHooks) {
    this.at = pin.applied
    this.#pin = pin
    this.#hooks = hooks
    this.#timer = setTimeout(() => this.release(), maxAgeMs)
    this.#timer.unref()
  }

  get(key: Uint8Array): ReadValue | undefined {
    return this.#read('get', (state) => readValue(state, key))
  }

  scan(options: ScanOptions): ScanResult {
    return this.#read('scan', (state) => scanState(state, options))
  }

  release(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    clearTimeout(this.#timer)
    this.#pin.release()
    this.#hooks.onRelease()
  }

  [Symbol.dispose](): void {
    this.release()
  }

  #read<T>(operation: string, read: (state: PinnedState) => T): T {
    if (this.#isReleased) {
      const message = `Cannot ${operation}: the view at index ${this.at.index} was released or has expired. Create a new view`
      throw new SnapshotError({ snapshot: undefined, kind: 'closed' }, message)
    }
    try {
      return read(this.#pin)
    } catch (error) {
      this.#hooks.onError(error)
      throw error
    }
  }
}
