/** What a message tells its recipient about the disk of its sender. */
import { checkFields, checkIndex, invalidArgument, type LogId, type Protocol } from '../../base/index.ts'
import {
  type Ballot,
  checkBallot,
  compareBallots,
  formatBallot,
  type PaxosMessage,
  zeroBallot,
} from '../../storage/paxos/index.ts'
import type { ServerId } from '../../storage/raft/index.ts'

/**
 * What a Raft message tells its recipient about the sender's durable state. If a later term is durable, the
 * claim holds, because that term ends the vote and its leader may replace the entries.
 */
export interface RaftClaim {
  /** The sender's current term. */
  readonly term: number
  /** The candidate for which the sender has voted in `term`. Compared with `votedFor` as a string. */
  readonly vote?: ServerId | undefined
  /** The index, or the index and term, through which the sender has the log. A snapshot may cover it. */
  readonly entries?: number | LogId | undefined
  /** The position of a snapshot that the sender has. A log that reaches this position also suffices. */
  readonly snapshot?: number | LogId | undefined
}

/** What a Paxos message tells its recipient about the sender's durable state. A higher ballot also satisfies it. */
export interface PaxosClaim {
  /** The ballot that the sender has promised. */
  readonly promise?: Ballot | undefined
  /**
   * The round in which the sender has accepted its log. If the claim also has a `promise`, the sender must
   * not have accepted a later round that is below the promised ballot.
   */
  readonly acceptedRound?: Ballot | undefined
  /** The length of the log accepted in `acceptedRound`, including compacted entries and a stop sign. */
  readonly entries?: number | undefined
  /** The number of entries covered by a snapshot that the sender has. A log of that length also suffices. */
  readonly snapshot?: number | undefined
}

export type Claim = RaftClaim | PaxosClaim

/** A Raft term or a Paxos ballot. */
export type Term = number | Ballot

/** @throws {InvalidArgumentError} If `claim` is malformed or claims nothing. */
export function checkClaim(claim: unknown, protocol: Protocol): asserts claim is Claim {
  if (protocol === 'raft') checkRaftClaim(claim as RaftClaim)
  else checkPaxosClaim(claim as PaxosClaim)
}

function checkRaftClaim(claim: RaftClaim): void {
  checkFields('claim', claim, ['term', 'vote', 'entries', 'snapshot'])
  checkIndex('claim.term', claim.term)
  if (!['undefined', 'number', 'string'].includes(typeof claim.vote))
    throw invalidArgument('claim.vote', 'the id of the candidate', claim.vote)
  for (const name of ['entries', 'snapshot'] as const) {
    const { [name]: position = 0 } = claim
    if (typeof position !== 'object' || position === null) checkIndex(`claim.${name}`, position)
    else for (const field of ['index', 'term'] as const) checkIndex(`claim.${name}.${field}`, position[field])
  }
}

function checkPaxosClaim(claim: PaxosClaim): void {
  checkFields('claim', claim, ['promise', 'acceptedRound', 'entries', 'snapshot'])
  const { promise, acceptedRound, entries, snapshot } = claim
  if (promise !== undefined) checkBallot('claim.promise', promise)
  if (acceptedRound !== undefined || entries !== undefined) checkBallot('claim.acceptedRound', acceptedRound)
  if (entries !== undefined) checkIndex('claim.entries', entries)
  if (snapshot !== undefined) checkIndex('claim.snapshot', snapshot)
  if ((promise ?? acceptedRound ?? snapshot) === undefined)
    throw invalidArgument('claim', 'a promise, an accepted round or a snapshot', claim)
}

/** Returns the claim of an `Acceptor`'s message, or `otherwise` if `message` is of no such kind. */
export function claimOfAcceptor(message: PaxosMessage | undefined, otherwise?: unknown): unknown {
  switch (message?.kind) {
    case 'prepare':
    case 'entries':
    case 'behind':
      return { promise: message.ballot }
    case 'promised':
      return { promise: message.ballot, acceptedRound: message.round, entries: message.length }
    case 'accepted':
      return { acceptedRound: message.ballot, entries: message.length }
    // No node relies on a refusal, and that of `read` does not wait for a flush.
    case 'refused':
      return undefined
    default:
      return otherwise
  }
}

export function compareTerms(a: Term, b: Term): number {
  const toBallot = (term: Term): Ballot => (typeof term === 'number' ? { ...zeroBallot, n: term } : term)
  return compareBallots(toBallot(a), toBallot(b))
}

export function formatTerm(term: Term): string {
  return typeof term === 'number' ? `term ${term}` : `ballot (${formatRound(term)})`
}

/** Omits the fields that most engines leave at 0. */
export function formatRound(ballot: Ballot): string {
  return ballot.configId || ballot.priority ? formatBallot(ballot) : `n ${ballot.n} pid ${ballot.pid}`
}

/** Returns the index of the last entry that `claim` acknowledges. */
export function lastClaimedIndex(claim: Claim): number | undefined {
  const position = claim.entries ?? claim.snapshot
  if (!position) return undefined
  if (typeof position === 'object') return position.index
  return 'term' in claim ? position : position - 1
}
