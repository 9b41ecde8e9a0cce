/**
 * Keeps a TTL from starting while the replicated time may lag, because catching up would cut that TTL short.
 *
 * Two members of three restart after a downtime, and one's clock is an hour behind the other's:
 *
 *     the later clock is right:    the time must jump by the downtime, now or when the third member returns
 *     the earlier clock is right:  that jump would end the existing TTLs early, and can never be undone
 *
 * The two members cannot tell these cases apart. So the time follows the earlier clock, which is safe for the existing
 * TTLs, and no new TTL starts until a majority of the clocks vouches for that time.
 */
import type { MemberContext } from '../context/member-context.ts'
import { votersOf } from '../context/membership.ts'
import type { Peers } from './peers.ts'
import { majorityTime, maxOffsetMs, voterTimes } from './wall-clock.ts'

/** Returns whether a command that is proposed now is sure to get a time that does not lag. */
export function isTimeConfirmed(context: MemberContext, peers: Peers): boolean {
  if (context.clock === 'uptime') return true
  if (majorityTime(context, peers) === undefined) return false
  const times = voterTimes(context, peers)
  const areAllKnown = times.length === votersOf(context.membership).length
  if (areAllKnown && Math.max(...times) - Math.min(...times) <= maxOffsetMs) return true
  return possibleLagMs(context, peers) <= maxOffsetMs
}

/**
 * Advances the replicated time to the leader's, and checks it against the clocks. It never goes back, so the result
 * holds for all later commands, whichever leader stamps them.
 *
 * @throws {Error} If the time may lag, or no quorum responds.
 */
export async function confirmTime(context: MemberContext, peers: Peers): Promise<void> {
  const { replica, runtime } = context
  const startedAt = runtime.now()
  await replica.barrier()
  const lagMs = possibleLagMs(context, peers) - (runtime.now() - startedAt)
  if (lagMs > maxOffsetMs)
    throw new Error(
      `a TTL could end up to ${Math.ceil(lagMs / 1000)} s early, because no majority of the members' clocks agrees on the time. ` +
        'Correct the wrong clock, or start the members that are down',
    )
}

/** Returns how far the applied time is behind the latest time that is possible if a majority of the clocks is right. */
function possibleLagMs(context: MemberContext, peers: Peers): number {
  const voters = votersOf(context.membership).length
  const times = voterTimes(context, peers)
  // Take the median, as it would be if every clock that is unknown were later than all of these.
  const median = Math.max(((voters - 1) >> 1) - (voters - times.length), 0)
  return (times[median] ?? context.runtime.wallTime()) - context.replica.applied.time
}
