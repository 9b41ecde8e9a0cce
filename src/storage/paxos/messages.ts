/** What acceptors say to each other. Every position is a count of entries. Send the messages as CBOR. */
import {
  checkBytes,
  checkIndex,
  checkObject,
  checkOptions,
  invalidArgument,
  isThenable,
} from '../../base/index.ts'
import { type Ballot, checkBallot, compareBallots } from './ballot.ts'

/** A candidate asks for a promise. Pass its `ballot` to `Acceptor.prepare`. */
export interface PrepareMessage {
  readonly kind: 'prepare'
  readonly ballot: Ballot
}

/** The sender has promised `ballot`. Collect these replies for `Acceptor.adopt`. */
export interface PromisedMessage {
  readonly kind: 'promised'
  readonly ballot: Ballot
  /** The round in which the sender has accepted its log. */
  readonly round: Ballot
  readonly length: number
}

/** A part of the sender's log, from `Acceptor.read`. Pass it to `Acceptor.accept` unchanged. */
export interface EntriesMessage {
  readonly kind: 'entries'
  readonly ballot: Ballot
  /** The sender's accepted round. It is below `ballot` if the sender offers its log to a candidate. */
  readonly round: Ballot
  /** The index of the first of `entries`. */
  readonly from: number
  readonly entries: readonly Uint8Array[]
  /** The length of the sender's whole log. */
  readonly end: number
  readonly decided: number
}

/** The sender has the first `length` entries of the leader of `ballot`. Collect these replies for `Acceptor.decide`. */
export interface AcceptedMessage {
  readonly kind: 'accepted'
  readonly ballot: Ballot
  readonly length: number
}

/** The sender wants the entries from `from` on. Answer with `Acceptor.read`, even if it has asked for later ones. */
export interface BehindMessage {
  readonly kind: 'behind'
  readonly ballot: Ballot
  readonly from: number
}

/** The sender takes no part in `ballot`, usually because its `promise` is higher. */
export interface RefusedMessage {
  readonly kind: 'refused'
  readonly ballot: Ballot
  readonly promise: Ballot
}

/** Any message between two acceptors, except a snapshot. */
export type PaxosMessage =
  PrepareMessage | PromisedMessage | EntriesMessage | AcceptedMessage | BehindMessage | RefusedMessage

/** Bounds a message of `Acceptor.read`. */
export interface MessageLimit {
  /** An integer >= 1. Default: 10,000. */
  readonly maxEntries?: number | undefined
  /** The size of all entries together, from 1 to 256 MiB. The first entry may exceed it. Default: 1 MiB. */
  readonly maxBytes?: number | undefined
}

/** A new round is one commit of up to 1 GiB, which holds two undecided logs and a message. */
export const maxLimitBytes: number = 256 * 2 ** 20

const kinds: readonly unknown[] = ['prepare', 'promised', 'entries', 'accepted', 'behind', 'refused']

export function checkLimit(argument: string, value: number, max: number = Number.MAX_SAFE_INTEGER): void {
  if (!Number.isInteger(value) || value < 1 || value > max)
    throw invalidArgument(argument, `an integer from 1 to ${max}`, value)
}

export function resolveLimit(limit: MessageLimit): { maxEntries: number; maxBytes: number } {
  checkOptions(limit, ['maxEntries', 'maxBytes'])
  const { maxEntries = 10_000, maxBytes = 2 ** 20 } = limit
  checkLimit('maxEntries', maxEntries)
  checkLimit('maxBytes', maxBytes, maxLimitBytes)
  return { maxEntries, maxBytes }
}

export function checkEntries(argument: string, entries: readonly Uint8Array[], expected: string): void {
  if (!Array.isArray(entries)) throw invalidArgument(argument, 'an array of entries', entries)
  for (const entry of entries) checkBytes(argument, entry, expected)
}

/** Other fields are ignored, because a transport may add its own. */
export function checkMessage(message: EntriesMessage): void {
  if (message?.kind !== 'entries')
    throw invalidArgument('message', 'one of the kind "entries", from read()', message)
  const { ballot, round, from, entries, end, decided } = message
  checkBallot('message.ballot', ballot)
  checkBallot('message.round', round)
  checkIndex('message.from', from)
  checkIndex('message.end', end)
  checkIndex('message.decided', decided)
  checkEntries('message.entries', entries, 'a Uint8Array in each (send the message as CBOR, and not as JSON)')
  if (Math.max(from + entries.length, decided) > end || compareBallots(round, ballot) > 0)
    throw invalidArgument('message', 'the result of read(), unchanged', { ballot, round, from, end, decided })
}

/** Returns the replies of `kind` to `ballot`, with their nodes. */
export function repliesTo<Node, Kind extends 'promised' | 'accepted'>(
  ballot: Ballot,
  kind: Kind,
  replies: ReadonlyMap<Node, PaxosMessage>,
): [Node, Extract<PaxosMessage, { kind: Kind }>][] {
  checkBallot('ballot', ballot)
  if (!(replies instanceof Map))
    throw invalidArgument('replies', 'a Map from each node to its reply', replies)
  const found: [Node, Extract<PaxosMessage, { kind: Kind }>][] = []
  let keyType: string | undefined
  for (const [node, reply] of replies) {
    // One node must not count twice, as it would under 1 and "1", or under two of its sockets.
    keyType ??= typeof node
    if (typeof node !== keyType || (keyType !== 'number' && keyType !== 'string'))
      throw invalidArgument('replies', 'keys that are all numbers or all strings', node)
    checkObject('replies', reply, 'a message for each node')
    const message = reply as PaxosMessage
    if (!kinds.includes(message.kind))
      throw invalidArgument(
        'replies',
        isThenable(message) ? 'replies that are awaited' : 'messages of acceptors',
        message,
      )
    if (message.kind !== kind) continue
    checkBallot('reply.ballot', message.ballot)
    checkIndex('reply.length', Reflect.get(message, 'length'))
    if (message.kind === 'promised') checkBallot('reply.round', message.round)
    if (compareBallots(message.ballot, ballot) === 0)
      found.push([node, message as Extract<PaxosMessage, { kind: Kind }>])
  }
  return found
}
