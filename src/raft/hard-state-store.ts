/** Raft hard state: the term and vote, which must survive a crash so that a node never votes twice. */
import { checkEntries, checkHardState } from './check-arguments.ts'
import type { RaftCore } from './core.ts'
import type { RaftEntry } from './entry.ts'
import type { HardState } from './records.ts'
import { planSave } from './save.ts'

/**
 * The hard state of one Raft node. It is stored in the log's metadata, so that hard state and entries can be
 * written atomically. Errors are the same as for `RaftLog`.
 */
export class HardStateStore<T = Uint8Array> {
  readonly #core: RaftCore<T>

  /** Internal. Use `RaftStorage.hardState` or `RaftLog.hardState`. */
  constructor(core: RaftCore<T>) {
    this.#core = core
  }

  /**
   * Saves the hard state. The term and vote are durable on return.
   *
   * If only the commit index changed, the flush is deferred to the next durable write, because the leader can
   * supply that index again. An omitted or lower commit index leaves the saved one unchanged.
   *
   * @throws {HardStateRegressionError} If the term decreases, or a vote is changed or withdrawn within a
   *   term. Load the saved state and continue from it.
   * @throws {InvalidArgumentError} If the commit index is past the end of the log.
   */
  save(hardState: HardState): void {
    this.#core.write('save_hard_state', (state) => {
      checkHardState(hardState)
      return planSave(state, { hardState })
    })
  }

  /** Returns a copy of the last saved state (even term 0 with no vote), or `undefined` if there is none. */
  load(): HardState | undefined {
    this.#core.assertReadable()
    const { hardState } = this.#core.state
    return hardState && { ...hardState }
  }

  /**
   * Combines {@link save} and `RaftLog.append` in one atomic commit, which is durable on return. If
   * `hardState` is `undefined`, the saved state is kept.
   */
  saveWith(hardState: HardState | undefined, entries: readonly RaftEntry<T>[]): void {
    this.#core.write('save', (state) => {
      if (hardState !== undefined) checkHardState(hardState)
      checkEntries(entries)
      return planSave(state, { hardState, entries })
    })
  }
}
