/** What an engine hands over to be stored before its messages leave, as one change. Pure. */

import type { LogId } from '../base/index.ts'
import { checkObject, InvalidArgumentError } from '../base/index.ts'
import { checkEntries, checkHardState, checkLogId } from './check-arguments.ts'
import type { RaftEntry } from './entry.ts'
import { append, type Change, commit, install, type RaftState, vote } from './raft-state.ts'
import type { HardState } from './records.ts'

/** All of it is stored, or nothing. What is left out stays as it is. */
export interface RaftSave<T> {
  readonly hardState?: HardState | undefined
  /** The place of a leader's snapshot that is published: the log begins after it, as `RaftLog.installSnapshot` has it. */
  readonly snapshot?: LogId | undefined
  /** As `RaftLog.append` takes them. */
  readonly entries?: readonly RaftEntry<T>[] | undefined
}

const parts: readonly (keyof RaftSave<unknown>)[] = ['hardState', 'snapshot', 'entries']

export function checkSave(changes: unknown): asserts changes is RaftSave<unknown> {
  checkObject('changes', changes, `{ ${parts.join('?, ')}? }`)
  const { hardState, snapshot, entries } = changes as RaftSave<unknown>
  const given = Object.keys(changes)
  // A hard state or an entry in the place of all changes would be lost without a word.
  if (given.length > 0 && !parts.some((name) => name in changes)) {
    throw new InvalidArgumentError(
      'changes',
      `Cannot save { ${given.join(', ')} }: what is saved is in ${parts.join(', ')}`,
    )
  }
  if (hardState !== undefined) checkHardState(hardState)
  if (snapshot !== undefined) checkLogId('snapshot', snapshot)
  if (entries !== undefined) checkEntries(entries)
}

/** What is given was checked. */
export function save<T>(before: RaftState, { hardState, snapshot, entries = [] }: RaftSave<T>): Change<T> {
  const voted = hardState === undefined ? before : vote(before, hardState)
  const installed: Change<T> = snapshot === undefined ? { state: voted } : install(voted, snapshot)
  const { state, suffix = installed.suffix } = append(installed.state, entries)
  return { state: hardState?.commit === undefined ? state : commit(state, hardState.commit), suffix }
}
