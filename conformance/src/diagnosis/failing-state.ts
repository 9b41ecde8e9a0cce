import { isDeepStrictEqual } from 'node:util'
import type { DiskChange, FileSystemModel, Survivors } from 'holdfast/internal/disk'
import type { Violation } from '../core/oracle.ts'
import { withChanges } from '../trace/crash-states.ts'
import { type Crash, checkState } from './crash.ts'
import { hasSameSymptom, isMilder, mayHide } from './symptoms.ts'
import type { Verdict } from './verdict.ts'

export type FailureFilter = (violation: Violation, survivors: Survivors) => boolean

/** A crash state on which the store fails. It shrinks as lost changes turn out not to matter. */
export class FailingState {
  survivors: Survivors
  verdict: Verdict
  /** Becomes `ext4` once the state is one that ext4 allows. It then stays such a state. */
  model: FileSystemModel = 'posix'
  /** The changes whose loss only gets the store past another bug. See `findBypass`. */
  bypass: readonly DiskChange[] = []
  readonly crash: Crash
  readonly pending: readonly DiskChange[]

  constructor(crash: Crash, survivors: Survivors, verdict: Verdict) {
    this.crash = crash
    this.pending = crash.point.disk.pending()
    this.survivors = survivors
    this.verdict = verdict
  }

  /** The changes that are lost or torn. */
  get lost(): DiskChange[] {
    return this.pending.filter(({ number }) => this.survivors.get(number) !== 'whole')
  }

  /**
   * Tries the crash state in which `changes` survive too. Switches to that state if the store still fails on
   * it, and `accepts` returns true for the new violation and state.
   */
  async restore(
    changes: readonly DiskChange[],
    model: FileSystemModel = this.model,
    accepts: FailureFilter = () => true,
  ): Promise<void> {
    const kept = this.crash.point.disk.complete(withChanges(this.survivors, changes), model)
    const isSame = this.lost.every(({ number }) =>
      isDeepStrictEqual(kept.get(number), this.survivors.get(number)),
    )
    if (isSame) this.model = model
    else await this.#switchIfFailing(kept, model, accepts)
  }

  /**
   * ext4 persists some changes in order, so it may be unable to lose the first lost change without losing
   * later ones too. Tries the state that keeps only the earlier changes, and switches to it if the store
   * fails with the same symptom.
   */
  async loseLaterChanges(): Promise<void> {
    const [first] = this.lost
    if (first === undefined) return
    const earlier = this.pending.filter(({ number }) => number < first.number)
    const kept = this.crash.point.disk.complete(withChanges(new Map(), earlier), 'ext4')
    if (kept.has(first.number)) return
    const current = this.verdict.violation as Violation
    await this.#switchIfFailing(kept, 'ext4', (violation) => hasSameSymptom(violation, current))
  }

  async #switchIfFailing(
    survivors: Survivors,
    model: FileSystemModel,
    accepts: FailureFilter,
  ): Promise<void> {
    const current = this.verdict.violation as Violation
    // Every further check would wait for the timeout again.
    if (current.isHang) return
    const verdict = await checkState(this.crash, survivors)
    if (verdict.violation === undefined || !accepts(verdict.violation, survivors)) return
    // A harmless habit of the store, which shows in every state, must not take the place of a loss.
    if (isMilder(verdict.violation, current)) return
    // The same holds for another bug, which the baseline may tolerate.
    if (mayHide(verdict.violation, current)) return
    if (this.bypass.length > 0 && !hasSameSymptom(verdict.violation, current)) return
    this.survivors = survivors
    this.verdict = verdict
    this.model = model
  }
}
