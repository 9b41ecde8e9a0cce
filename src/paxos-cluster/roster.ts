/** The members of a configuration, and the changes that a stop sign carries. */
import { type Codec, createCborCodec } from '../codec/index.ts'

/** A term has two decimal digits for the leader's position among the members. */
const maxMembers = 99

export interface Roster {
  /** Addresses by member ID. */
  readonly members: ReadonlyMap<number, string>
  /** IDs that must not be used again. */
  readonly removed: readonly number[]
}

export interface RosterChange {
  readonly remove?: number
  readonly add?: { readonly id: number; readonly address: string }
}

export const rosterCodec: Codec<Roster> = createCborCodec()
export const rosterChangeCodec: Codec<RosterChange> = createCborCodec()

export function sortedIds({ members }: Roster): number[] {
  return [...members.keys()].sort((a, b) => a - b)
}

/** Returns the changed roster, or the reason why it would be invalid. */
export function changeRoster(roster: Roster, { remove, add }: RosterChange): Roster | string {
  const members = new Map(roster.members)
  if (add && (members.has(add.id) || roster.removed.includes(add.id)))
    return `id ${add.id} has been used. Choose a new id`
  if (remove !== undefined && !members.delete(remove)) return `${remove} is not a member`
  if (add) members.set(add.id, add.address)
  if (members.size < 2 || members.size > maxMembers)
    return `expected 2 to ${maxMembers} members, got ${members.size}`
  return { members, removed: remove === undefined ? roster.removed : [...roster.removed, remove] }
}

/**
 * Like {@link changeRoster}, but also rejects a shared address. Replicas must not apply this rule, because
 * they would diverge if their `members` options spell an address differently.
 */
export function checkRosterChange(roster: Roster, change: RosterChange): Roster | string {
  const next = changeRoster(roster, change)
  if (typeof next === 'string') return next
  const owners = new Map<string, number>()
  for (const [id, address] of next.members) {
    if (owners.has(address))
      return `members ${owners.get(address)} and ${id} have the same address ${address}`
    owners.set(address, id)
  }
  return next
}

export function reduceRoster(current: Uint8Array | undefined, change: Uint8Array): Uint8Array | undefined {
  const next = current && changeRoster(rosterCodec.decode(current), rosterChangeCodec.decode(change))
  return typeof next === 'object' ? rosterCodec.encode(next) : undefined
}
