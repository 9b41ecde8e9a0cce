/**
 * Snapshot files as the calls of Paxos storage describe them.
 *
 * In a file, `index` is the number of entries covered, and `term` is 0. Under Raft the same field names the last
 * entry covered, and a Paxos node that passed its last entry would replay that entry twice. So the calls name
 * the number `upTo`, as `trim` does, and refuse `index`.
 */
import { checkFields, checkIndex, checkObject, InvalidArgumentError } from '../../base/index.ts'
import { checkSha256, copyMeta, type SnapshotInfo, type SnapshotMeta } from '../snapshots/index.ts'
import { type Ballot, checkBallot } from './ballot.ts'

/** Metadata that the caller supplies to `PaxosStorage.compact`. */
export interface PaxosSnapshotMeta extends Pick<SnapshotMeta, 'membership' | 'control'> {
  /** The number of entries that the snapshot covers: it reflects those in `[0, upTo)`. A safe integer >= 0. */
  readonly upTo: number
}

/** Metadata of a published snapshot file. Read its data with `storage.snapshots.open(id)`. */
export interface PaxosSnapshotInfo
  extends PaxosSnapshotMeta,
    Pick<SnapshotInfo, 'id' | 'bytes' | 'sha256' | 'createdAt'> {}

/** What a leader sends with its snapshot: `{ ...storage.newestSnapshot(), ballot }`. */
export interface PaxosLeaderSnapshot extends PaxosSnapshotMeta {
  /**
   * The SHA-256 that the leader has stored, as 64 lowercase hexadecimal digits. Do not compute it from what
   * you have received: the connection of a leader that dies can end like a complete transfer.
   */
  readonly sha256: string
  /** The sender's promise when it sends the snapshot. For a leader, that is the ballot in which it leads. */
  readonly ballot: Ballot
}

const metaFields = ['upTo', 'membership', 'control']
const leaderFields = [...metaFields, 'sha256', 'ballot', 'id', 'bytes', 'createdAt']

export function toPaxosInfo({ index, term: _, ...others }: SnapshotInfo): PaxosSnapshotInfo {
  return { upTo: index, ...others }
}

/** @throws {InvalidArgumentError} If a field is invalid or unknown. */
export function copyLocalMeta(meta: PaxosSnapshotMeta): SnapshotMeta {
  const index = upToOf('meta', meta)
  checkFields('meta', meta, metaFields)
  return copyMeta({ index, term: 0, membership: meta.membership, control: meta.control })
}

/** @throws {InvalidArgumentError} If a field is missing, invalid or unknown. */
export function copyLeaderMeta(info: PaxosLeaderSnapshot): { meta: SnapshotMeta; ballot: Ballot } {
  const index = upToOf('info', info)
  checkFields('info', info, leaderFields)
  const { membership, control, sha256, ballot } = info
  checkSha256('sha256', sha256)
  checkBallot('ballot', ballot)
  const meta = { index, term: 0, membership, control, sha256 }
  return { meta: copyMeta(meta), ballot: { ...ballot } }
}

/** @throws {InvalidArgumentError} If `position` has no valid `upTo`, or has an `index`. */
export function upToOf(argument: string, position: { readonly upTo: number }): number {
  checkObject(argument, position, '{ upTo }')
  if ('index' in position)
    throw new InvalidArgumentError(
      argument,
      `Invalid ${argument}: under Paxos it has no "index". Pass "upTo", the number of entries that it covers, ` +
        'which is the index of the last one plus 1',
    )
  checkIndex(`${argument}.upTo`, position.upTo)
  return position.upTo
}
