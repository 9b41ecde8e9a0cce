/**
 * The terms and revisions at which a restored cluster starts. They serve as fencing tokens, so they must exceed
 * those that the old cluster issued after the backup, and those of any cluster that was restored before.
 *
 * Neither is known, so each counter moves to a floor that grows with the wall clock, faster than a cluster can
 * count. In case the clock is behind, each also advances by a fixed minimum.
 */
import { InvalidArgumentError } from '../../base/index.ts'

/** Counting from here, and not from 1970, keeps Paxos terms below 2^53 for a century. */
const epochMs = Date.UTC(2024, 0)
const endMs = Date.UTC(2100, 0)
const hourMs = 3_600_000
/** Half of the rounds that a Paxos term can encode. The others are left for elections. */
const maxFirstRound = 5e7

export interface RestoreFloors {
  readonly revision: number
  /** Returns the first Raft term, given the last in the backup. */
  raftTerm(last: number): number
  /** Returns the first Paxos configuration and round, given the last configuration in the backup. */
  paxosBallot(lastConfigId: number): { readonly configId: number; readonly n: number }
}

/** @throws {InvalidArgumentError} If the clock is so far ahead that it would use up the tokens for good. */
export function restoreFloors(wallTimeMs: number): RestoreFloors {
  if (wallTimeMs >= endMs)
    throw new InvalidArgumentError(
      'clock',
      `Cannot bootstrap a cluster from this backup: the system clock is past ${new Date(endMs).toISOString()}. Correct it`,
    )
  const elapsedMs = Math.max(Math.floor(wallTimeMs) - epochMs, 0)
  return {
    revision: elapsedMs * 1000,
    raftTerm: (last) => Math.max(elapsedMs, last + 1e6),
    paxosBallot: (lastConfigId) => ({
      configId: Math.max(Math.floor(elapsedMs / hourMs), lastConfigId + 100),
      n: Math.floor(((elapsedMs % hourMs) / hourMs) * maxFirstRound),
    }),
  }
}
