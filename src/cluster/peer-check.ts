/** Decides from a report whether its sender is the member that it claims to be. */

import type { PeerContext } from './member-context.ts'
import { isVoter } from './membership.ts'
import { findRollback } from './peer-records.ts'
import type { PeerRecord, PeerReport } from './peer-report.ts'

const replaceAdvice =
  'Mount its current volume, or remove it and add a member with a new id and an empty directory'

/**
 * Returns the reason for rejecting the sender, if any. This member must already have a cluster id.
 *
 * @param record This member's record of the sender.
 */
export function checkPeer(
  { identity, membership }: PeerContext,
  from: number,
  report: PeerReport,
  record: PeerRecord | undefined,
): string | undefined {
  const { clusterId } = identity.current
  const peerClusterId = report.clusterId ?? report.proposedId
  if (peerClusterId === undefined) {
    // From a voter, this may be a delayed bootstrap report. The rollback check below decides that case.
    if (report.founders !== undefined && !isVoter(membership, from))
      return 'it is set up to found a new cluster. Delete its store, omit it from its `members` and set its `address`'
  } else if (peerClusterId !== clusterId) {
    return `it belongs to cluster ${peerClusterId}, but this is cluster ${clusterId}. Check its address and its store`
  }
  const evidence = findRollback(report, record)
  if (evidence === undefined) return undefined
  return findRollback(identity.run, report.record)
    ? `its store and this one have different histories: ${evidence}. One of the two runs on a copy, such as that of a recovery drill. Mount the current volume there`
    : `its store is stale: ${evidence}. ${replaceAdvice}`
}
