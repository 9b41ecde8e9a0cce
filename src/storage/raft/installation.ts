/** How a Raft log takes a leader's snapshot. `SnapshotCalls` runs these steps. */
import type { LogId } from '../../base/index.ts'
import { checkSha256, copyMeta, type Installation, type SnapshotMeta } from '../snapshots/index.ts'
import type { RaftCore } from './core.ts'
import { planInstall, type RaftState, termAt, withVote } from './raft-state.ts'

/** The metadata that a leader sends with its snapshot. Its `SnapshotInfo` can be passed as it is. */
export interface LeaderSnapshot extends SnapshotMeta {
  /**
   * The SHA-256 that the leader has stored, as 64 lowercase hexadecimal digits. Do not compute it from what
   * you have received: the connection of a leader that dies can end like a complete transfer.
   */
  readonly sha256: string
}

/** @throws {InvalidArgumentError} If `info` is invalid, or has no `sha256`. */
export function planInstallation<T>(core: RaftCore<T>, info: LeaderSnapshot): Installation {
  const meta = copyMeta(info)
  checkSha256('sha256', meta.sha256)
  async function save(
    operation: 'save_hard_state' | 'install_snapshot',
    change: Parameters<RaftCore<T>['write']>[1],
  ): Promise<void> {
    core.write(operation, change, 'background', { snapshot: meta })
    await core.log.flush({ operation })
  }
  return {
    meta,
    isNeeded: () => isNeeded(core.state, meta),
    // Planning refuses a snapshot that contradicts a committed entry, and the applier one that contradicts an
    // applied entry.
    check() {
      const change = planInstall(withTermOf(core.state, meta), meta)
      core.checkChange?.(change)
    },
    // With its term saved, a snapshot that a crash leaves behind is installed by the next recovery.
    prepare: () => save('save_hard_state', (state) => ({ state: withTermOf(state, meta) })),
    commit: () => save('install_snapshot', (state) => planInstall(state, meta)),
  }
}

/** Returns whether the log lacks the last entry of a leader's snapshot. */
function isNeeded(state: RaftState, { index, term }: LogId): boolean {
  return index >= state.boundary.index && (index > state.lastIndex || termAt(state, index) !== term)
}

function withTermOf(state: RaftState, { term }: LogId): RaftState {
  const isNewer = term > (state.hardState?.currentTerm ?? 0)
  return isNewer ? withVote(state, { currentTerm: term, votedFor: undefined }) : state
}
