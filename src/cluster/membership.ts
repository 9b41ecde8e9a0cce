/** Cluster membership, and the rules for changing it. */
import assert from 'node:assert/strict'
import { type Codec, createCborCodec } from '../codec/index.ts'

export interface ClusterMembership {
  /** Log index of the last membership change, or 0 if the membership comes from the `members` option. */
  readonly index: number
  /** Addresses by member id. */
  readonly members: ReadonlyMap<number, string>
  /**
   * Ids of removed members. Ids are never reused, because a new member would lack the votes and acknowledged
   * entries of its predecessor.
   */
  readonly removed: readonly number[]
}

/** A request to add a member, or to remove it if `address` is `undefined`. */
export interface MemberChange {
  readonly id: number
  readonly address: string | undefined
}

export const membershipCodec: Codec<ClusterMembership> = createCborCodec<ClusterMembership>()

/** Returns the membership after the change, or `undefined` if the change is invalid. */
export function changeMembership(
  { members, removed }: ClusterMembership,
  { id, address }: MemberChange,
  index: number,
): ClusterMembership | undefined {
  if (removed.includes(id)) return undefined
  const next = new Map(members)
  if (address !== undefined) return { index, members: next.set(id, address), removed }
  // The last member cannot be removed, because an empty cluster cannot elect a leader.
  if (!next.delete(id) || next.size === 0) return undefined
  return { index, members: next, removed: [...removed, id] }
}

export const memberChangeCodec: Codec<MemberChange> = createCborCodec<MemberChange>()

/** Applies {@link changeMembership} to encoded values, as the replica requires. */
export function reduceMembership(
  current: Uint8Array | undefined,
  change: Uint8Array,
  index: number,
): Uint8Array | undefined {
  assert(current !== undefined, 'a member learns the membership before it applies any entry')
  const next = changeMembership(membershipCodec.decode(current), memberChangeCodec.decode(change), index)
  return next && membershipCodec.encode(next)
}

export function decodeMemberIds(membership: Uint8Array | undefined): number[] {
  return membership === undefined ? [] : [...membershipCodec.decode(membership).members.keys()]
}
