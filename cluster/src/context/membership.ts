/** Cluster membership, and the rules for changing it. */
import assert from 'node:assert/strict'
import { type Codec, createCborCodec } from 'holdfast'

export interface ClusterMembership {
  /** Log index of the last membership change, or 0 if the membership comes from the `members` option. */
  readonly index: number
  /** Addresses by member id, including the learners. */
  readonly members: ReadonlyMap<number, string>
  /** Ids of the members that receive the log but do not vote yet. */
  readonly learners: readonly number[]
  /**
   * Ids of removed members. Ids are never reused, because a new member would lack the votes and acknowledged
   * entries of its predecessor.
   */
  readonly removed: readonly number[]
}

export type MemberChange =
  | { readonly kind: 'add' | 'update'; readonly id: number; readonly address: string }
  | { readonly kind: 'promote' | 'remove'; readonly id: number }

/** A change in the log. It applies only to the membership against which its quorum was checked. */
type LoggedChange = MemberChange & { readonly baseIndex: number }

export const membershipCodec: Codec<ClusterMembership> = createCborCodec<ClusterMembership>()
export const memberChangeCodec: Codec<LoggedChange> = createCborCodec<LoggedChange>()

export function votersOf({ members, learners }: ClusterMembership): number[] {
  return [...members.keys()].filter((id) => !learners.includes(id))
}

export function isVoter({ members, learners }: ClusterMembership, id: number): boolean {
  return members.has(id) && !learners.includes(id)
}

export function hasSoleVoter({ members, learners }: ClusterMembership): boolean {
  return members.size - learners.length === 1
}

/** Returns whether a majority of the voters satisfy `counts`. */
export function hasQuorum(membership: ClusterMembership, counts: (id: number) => boolean): boolean {
  const voters = votersOf(membership)
  return voters.filter(counts).length > voters.length / 2
}

export function isInEffect(membership: ClusterMembership, change: MemberChange): boolean {
  if ('address' in change) return membership.members.get(change.id) === change.address
  return change.kind === 'remove' ? membership.removed.includes(change.id) : isVoter(membership, change.id)
}

/** Returns the reason why `change` is invalid, if it is. */
export function findChangeError(membership: ClusterMembership, change: MemberChange): string | undefined {
  const { members, removed } = membership
  const { kind, id } = change
  if (removed.includes(id)) return 'the id belongs to a removed member. Use a new id'
  if (kind === 'add' && members.has(id))
    return `it is already a member at ${members.get(id)}. Use update to change its address`
  if (kind !== 'add' && !members.has(id)) return 'it is not a member'
  if (kind === 'remove' && isVoter(membership, id) && hasSoleVoter(membership)) return 'it is the last voter'
  const owner = [...members].find(([, address]) => 'address' in change && address === change.address)
  return owner && `${owner[1]} is the address of member ${owner[0]}. Remove that member first`
}

export function changeMembership(
  current: ClusterMembership,
  change: MemberChange,
  index: number,
): ClusterMembership {
  const { kind, id } = change
  const members = new Map(current.members)
  const learners = new Set(current.learners)
  if ('address' in change) members.set(id, change.address)
  else learners.delete(id)
  if (kind === 'add') learners.add(id)
  if (kind === 'remove') members.delete(id)
  const removed = kind === 'remove' ? [...current.removed, id] : current.removed
  return { index, members, learners: [...learners], removed }
}

/** Applies a committed change to an encoded membership. Returns `undefined` if the change is rejected. */
export function reduceMembership(
  current: Uint8Array | undefined,
  bytes: Uint8Array,
  index: number,
): Uint8Array | undefined {
  assert(current !== undefined, 'a member learns the membership before it applies any entry')
  const [membership, change] = [membershipCodec.decode(current), memberChangeCodec.decode(bytes)]
  if (change.baseIndex !== membership.index || findChangeError(membership, change)) return undefined
  return membershipCodec.encode(changeMembership(membership, change, index))
}

export function decodeMemberIds(membership: Uint8Array | undefined): number[] {
  return membership === undefined ? [] : [...membershipCodec.decode(membership).members.keys()]
}

/** Formats a member list canonically, so that equal lists give equal strings. */
export function formatMemberList(members: ReadonlyMap<number, string>): string {
  return [...members]
    .sort(([a], [b]) => a - b)
    .map(([id, address]) => `${id}=${address}`)
    .join(',')
}

export function isSoleFounder(founders: ReadonlyMap<number, string>, id: number): boolean {
  return founders.size === 1 && founders.has(id)
}
