/**
 * Establishes that the backup of a cluster member has everything that its cluster had committed.
 *
 * A running member performs a linearizable read before the copy begins, and then reports its applied index. It
 * applies only entries that are durable and committed, so a log that reaches that index has them all.
 */

import type { Path } from '../../base/files/index.ts'
import { messageOf } from '../../base/index.ts'
import {
  askMember,
  hasSoleVoter,
  identityCodec,
  identityKey,
  isVoter,
  listMarks,
  membershipCodec,
  reduceMembership,
} from '../../cluster/index.ts'
import { ControlState, decodeControlRecord } from '../../state/replica/index.ts'
import { scanEntries } from '../stores/entries.ts'
import { findStores } from '../stores/find-stores.ts'
import { withLmdbViews } from '../stores/lmdb-views.ts'
import type { NodeStores } from '../stores/nodes.ts'
import { isIntegrityError, readMeta } from '../stores/store.ts'

type Confirmation =
  | { readonly kind: 'confirmed'; readonly clusterId: string | undefined; readonly index: number }
  | { readonly kind: 'unconfirmed'; readonly reason: string }

/** The answers by the relative path of each log. */
export type Confirmations = ReadonlyMap<string, Confirmation>

/** Asks the owner of each log under `root` to confirm its position. Call it before the stores are opened. */
export async function confirmPositions(root: Path, timeoutMs: number): Promise<Confirmations> {
  const { locations } = await withLmdbViews((views) => findStores(root, views))
  const logs = locations.filter(({ role }) => role === 'log')
  const confirmations = new Map<string, Confirmation>()
  for (const { relativePath, directory } of logs)
    confirmations.set(relativePath, await confirm(directory, timeoutMs))
  return confirmations
}

async function confirm(directory: Path, timeoutMs: number): Promise<Confirmation> {
  try {
    const { status, error } = await askMember(directory.absolute, { kind: 'list', timeoutMs })
    if (error)
      return { kind: 'unconfirmed', reason: `no quorum has confirmed its position (${error.message})` }
    if (status.isStateDisputed)
      return { kind: 'unconfirmed', reason: "its state may be wrong, because it differs from a peer's" }
    return { kind: 'confirmed', clusterId: status.clusterId, index: status.applied }
  } catch (error) {
    return {
      kind: 'unconfirmed',
      reason: `it is stopped, or does not answer this user (${messageOf(error)})`,
    }
  }
}

/** Returns why the node may lack writes that its cluster has committed, if it may. */
export function findStaleness(node: NodeStores, confirmations: Confirmations): string | undefined {
  const { view, engine } = node.log
  const identity = readMeta(view, identityKey, identityCodec.decode)
  // A restored store belongs to no cluster until it is opened.
  if (identity === undefined || identity.isRestored) return undefined
  const [mark] = listMarks(identity)
  if (mark !== undefined) return `its store is marked as ${mark}`
  const answer = confirmations.get(node.location.relativePath)
  if (answer?.kind !== 'confirmed')
    return isSoleVoter(node, identity) ? undefined : (answer?.reason ?? 'it was not asked for a quorum')
  const lastIndex = engine.positions?.lastIndex ?? 0
  if (answer.clusterId === identity.clusterId && lastIndex >= answer.index) return undefined
  return `the running member has confirmed index ${answer.index} of cluster ${answer.clusterId}, but the store ends at index ${lastIndex} of cluster ${identity.clusterId}`
}

/**
 * Returns whether the member is its own quorum. Every change in its log counts, even one that is not known to be
 * committed, because the voters cannot have changed without an entry in the log of the only one.
 */
function isSoleVoter(
  { log: { view, engine }, snapshots }: NodeStores,
  { id, bootstrapMembership: founding }: ReturnType<typeof identityCodec.decode>,
): boolean {
  const { positions, replica } = engine
  if (positions === undefined) return false
  const [record] = [replica?.controlRecord?.bytes, ...snapshots.map(({ control }) => control)]
    .flatMap((bytes) => (bytes ? [decodeControlRecord(bytes, view.name)] : []))
    .filter(({ position }) => positions.contains(position))
    .sort((a, b) => b.position.index - a.position.index)
  const initialMembership = founding && { index: founding.index, bytes: membershipCodec.encode(founding) }
  const control = new ControlState(
    { name: view.name, clusterId: '', initialMembership, reduceMembership },
    record,
  )
  if (control.membership === undefined || control.position.index < positions.purgeBoundary.index) return false
  for (const found of scanEntries(view, engine, { from: positions.indexAfter(control.position) })) {
    if (isIntegrityError(found)) throw found
    control.advance(positions.toEntry(found))
  }
  const membership = membershipCodec.decode(control.membership.bytes)
  return hasSoleVoter(membership) && isVoter(membership, id)
}
