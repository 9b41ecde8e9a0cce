/**
 * Remembers the entries that rejected writes should have replaced.
 *
 * The engine believes that it has the leader's entry there, so its next writes would build on the wrong one:
 *
 * ```text
 *   index                 1  2  3
 *   the leader's terms    1  2  2
 *   the stored terms      1  1        the replacement of entry 2 is rejected
 *                         1  1  2     appending entry 3 would break Log Matching
 * ```
 *
 * A leader never changes its own log, so the entry is known to be wrong for as long as that leader's term lasts.
 * A later leader may have the stored entry, so a higher term ends the refusal.
 *
 * @see Ongaro 2014, section 3.5
 */
import { InvalidArgumentError, type LogId } from '../../base/index.ts'
import { committedIndex, type RaftChange, type RaftState, termAt } from './raft-state.ts'

/** The arguments of a write, which may be invalid. */
export interface RequestedWrite {
  readonly hardState?: { readonly currentTerm: number } | undefined
  readonly snapshot?: LogId | undefined
  readonly entries?: readonly LogId[] | undefined
}

/** A stored entry, and the term in which a write has contradicted it. */
interface StaleEntry extends LogId {
  readonly leaderTerm: number
}

export class StaleEntries {
  #entries: StaleEntry[] = []
  /** The term to which the engine has last asked to raise the saved one. */
  #engineTerm = 0
  readonly #isEngineUnaware: () => boolean

  /** @param isEngineUnaware Whether a rejection is undelivered. Until then, a higher term proves nothing. */
  constructor(isEngineUnaware: () => boolean) {
    this.#isEngineUnaware = isEngineUnaware
  }

  /** Call it for every write. The engine may save its term apart from its entries, and both may be rejected. */
  noteTerm(state: RaftState, write: RequestedWrite | undefined): void {
    const term = write?.hardState?.currentTerm ?? 0
    // A write of the commit index alone repeats the saved term, which may be behind the engine's.
    if (Number.isSafeInteger(term) && term > (state.hardState?.currentTerm ?? 0)) this.#engineTerm = term
  }

  /** Returns the first uncommitted entry that `write` contradicts, unless the write is from an earlier term. */
  find(state: RaftState, write: RequestedWrite | undefined): StaleEntry | undefined {
    const { hardState, snapshot, entries } = write ?? {}
    // `Object.values` skips the holes of a sparse array without visiting them, and there can be billions.
    const ids = [snapshot]
      .concat(Array.isArray(entries) ? Object.values(entries) : (entries as LogId | undefined))
      .filter(isLogId)
    const isConflict = ({ index, term }: LogId): boolean =>
      index > state.boundary.index && index <= state.lastIndex && termAt(state, index) !== term
    const index = ids.find(isConflict)?.index
    if (index === undefined || index <= committedIndex(state)) return undefined
    const savedTerm = state.hardState?.currentTerm ?? 0
    const leaderTerm = hardState?.currentTerm ?? Math.max(savedTerm, this.#engineTerm, ids.at(-1)?.term ?? 0)
    const isCurrent = Number.isSafeInteger(leaderTerm) && leaderTerm >= savedTerm
    return isCurrent ? { index, term: termAt(state, index), leaderTerm } : undefined
  }

  /** It is forgotten once the log no longer has it, so it can be added before the write is tried. */
  add(found: StaleEntry): void {
    const isImplied = ({ index, leaderTerm }: StaleEntry) =>
      index <= found.index && leaderTerm >= found.leaderTerm
    if (!this.#entries.some(isImplied)) this.#entries.push(found)
  }

  /** @throws {InvalidArgumentError} If `change` keeps a stale entry, but commits it or writes entries after it. */
  checkChange(before: RaftState, { state, suffix, discardsLog }: RaftChange<unknown>): void {
    if (this.#entries.length === 0) return
    this.#forgetOutdated(before)
    for (const stale of this.#entries) {
      if (discardsLog || !this.#isStaleIn(state, stale)) continue
      if (suffix?.entries.length) throw refusal(state, stale, 'entries', `append entry ${suffix.from}`)
      const index = committedIndex(state)
      if (index >= stale.index) throw refusal(state, stale, 'hardState.commit', `commit entry ${index}`)
    }
  }

  /** @throws {InvalidArgumentError} If the entries through `index` include a stale one. */
  checkCommit(state: RaftState, argument: string, index: number): void {
    if (this.#entries.length === 0) return
    this.#forgetOutdated(state)
    const stale = this.#entries.find((entry) => entry.index <= index)
    if (stale !== undefined) throw refusal(state, stale, argument, `commit entry ${index}`)
  }

  #forgetOutdated(state: RaftState): void {
    this.#entries = this.#entries.filter(
      (stale) => stale.index > committedIndex(state) && this.#isStaleIn(state, stale),
    )
  }

  #isStaleIn(state: RaftState, { index, term, leaderTerm }: StaleEntry): boolean {
    const isKept =
      index <= state.boundary.index || (index <= state.lastIndex && termAt(state, index) === term)
    return isKept && ((state.hardState?.currentTerm ?? 0) <= leaderTerm || this.#isEngineUnaware())
  }
}

function isLogId(value: Partial<LogId> | undefined): value is LogId {
  return Number.isSafeInteger(value?.index) && Number.isSafeInteger(value?.term)
}

function refusal({ log }: RaftState, stale: StaleEntry, argument: string, action: string): Error {
  const { index, leaderTerm } = stale
  const message =
    `Cannot ${action} in log "${log}": entry ${index} differs from that of the leader of term ${leaderTerm}, ` +
    `because the write that should have replaced it was rejected. Save the leader's entries from index ${index} on again`
  return new InvalidArgumentError(argument, message)
}
