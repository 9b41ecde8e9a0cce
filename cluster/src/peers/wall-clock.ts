/** Checks this member's wall clock against its peers', because replicated time can never be set back. */
import type { MemberContext } from '../context/member-context.ts'
import { votersOf } from '../context/membership.ts'
import type { Peers } from './peers.ts'

/** The largest difference at which a member still trusts its own clock. It also covers the delay of a report. */
export const maxOffsetMs = 2000

/** Returns the known clocks of the voters, from the latest to the earliest. */
export function voterTimes({ id, membership, runtime }: MemberContext, peers: Peers): number[] {
  return votersOf(membership)
    .flatMap((voter) => (voter === id ? runtime.wallTime() : (peers.wallTimeOf(voter) ?? [])))
    .sort((a, b) => b - a)
}

/**
 * Returns the time that the clocks of a majority of the voters have reached, or `undefined` if too few are known.
 * A minority of wrong clocks therefore cannot move it ahead.
 */
export function majorityTime(context: MemberContext, peers: Peers): number | undefined {
  return voterTimes(context, peers)[votersOf(context.membership).length >> 1]
}

/** Returns the Unix time to which replicated time may advance, or 0 if it is unknown. */
export function trustedTime(context: MemberContext, peers: Peers): number {
  const own = context.runtime.wallTime()
  const majority = majorityTime(context, peers) ?? 0
  return Math.abs(own - majority) <= maxOffsetMs ? own : majority
}
