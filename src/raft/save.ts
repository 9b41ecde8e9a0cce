/** Validates and plans the changes that an engine must persist before sending messages. Performs no I/O. */

import type { LogId } from '../base/index.ts'
import { checkFields } from '../base/index.ts'
import { checkEntries, checkHardState, checkLogId } from './check-arguments.ts'
import type { RaftEntry } from './entry.ts'
import {
  planAppend,
  planInstall,
  type RaftChange,
  type RaftState,
  withCommitIndex,
  withVote,
} from './raft-state.ts'
import type { HardState } from './records.ts'

/** Changes to save atomically. Omitted fields leave the stored values unchanged. */
export interface RaftSave<T> {
  readonly hardState?: HardState | undefined
  /** Index and term of a leader's snapshot, which must be published first. See `RaftLog.installSnapshot`. */
  readonly snapshot?: LogId | undefined
  /** Entries to append. See `RaftLog.append`. */
  readonly entries?: readonly RaftEntry<T>[] | undefined
}

const fields: readonly (keyof RaftSave<unknown>)[] = ['hardState', 'snapshot', 'entries']

export function checkSave(changes: unknown): asserts changes is RaftSave<unknown> {
  checkFields('changes', changes, fields)
  const { hardState, snapshot, entries } = changes as RaftSave<unknown>
  if (hardState !== undefined) checkHardState(hardState)
  if (snapshot !== undefined) checkLogId('snapshot', snapshot)
  if (entries !== undefined) checkEntries(entries)
}

/** Applies the vote, snapshot, entries and commit index, in that order. Arguments must be validated first. */
export function planSave<T>(
  before: RaftState,
  { hardState, snapshot, entries = [] }: RaftSave<T>,
): RaftChange<T> {
  const voted = hardState === undefined ? before : withVote(before, hardState)
  const installed: RaftChange<T> = snapshot === undefined ? { state: voted } : planInstall(voted, snapshot)
  const { state, suffix = installed.suffix } = planAppend(installed.state, entries)
  return { state: hardState?.commit === undefined ? state : withCommitIndex(state, hardState.commit), suffix }
}
