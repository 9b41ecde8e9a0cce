/** The messages that Paxos members exchange outside their engines. They may be lost, repeated or reordered. */
import { createCborCodec } from 'holdfast'
import type { Ballot } from 'holdfast/paxos'
import type { Piece, SnapshotOrigin } from './decided-log.ts'

/** The durable state of a member's log, which it announces on every tick. */
export interface LogPosition {
  readonly configurationId: number
  /** The number of trimmed entries. */
  readonly firstIndex: number
  readonly decidedIndex: number
  /** The member's promise, as a term. */
  readonly term: number
  readonly isLeader: boolean
}

export type Control =
  | { readonly kind: 'position'; readonly position: LogPosition }
  /** Asks for about `maxBytes` of the decided entries after the first `from`, or else for a snapshot. */
  | { readonly kind: 'fetch'; readonly from: number; readonly maxBytes: number }
  | { readonly kind: 'piece'; readonly piece: Piece; readonly position: LogPosition }
  /** Answers a fetch while the snapshot is being written. */
  | { readonly kind: 'wait' }
  /** Accompanies a snapshot. */
  | { readonly kind: 'snapshot'; readonly origin: SnapshotOrigin }
  /** The leader of `term` asks the recipient to succeed it. */
  | { readonly kind: 'campaign'; readonly term: number }

const codec = createCborCodec<Control>()

export function encodeControl(message: Control): Uint8Array {
  return codec.encode(message)
}

/** Returns `undefined` if the message is malformed, or of a kind that only a later release knows. */
export function decodeControl(bytes: Uint8Array): Control | undefined {
  try {
    const message = codec.decode(bytes)
    return isValid(message) ? message : undefined
  } catch {
    return undefined
  }
}

function isValid(message: Control): boolean {
  switch (message.kind) {
    case 'position':
      return isPosition(message.position)
    case 'fetch':
      return areCounts(message.from, message.maxBytes) && message.maxBytes > 0
    case 'piece':
      return isPosition(message.position) && isPiece(message.piece)
    case 'wait':
      return true
    case 'snapshot':
      return areCounts(message.origin.startIndex) && isBallot(message.origin.ballot)
    case 'campaign':
      return areCounts(message.term)
  }
}

function isPosition({ configurationId, firstIndex, decidedIndex, term }: LogPosition): boolean {
  return areCounts(configurationId, firstIndex, decidedIndex, term)
}

function isPiece({ from, entries, ballot }: Piece): boolean {
  const hasEntries = entries.length > 0 && entries.every((entry) => entry instanceof Uint8Array)
  return areCounts(from) && hasEntries && isBallot(ballot)
}

function isBallot({ configId, n, priority, pid }: Ballot): boolean {
  return areCounts(configId, n, priority, pid)
}

function areCounts(...values: readonly number[]): boolean {
  return values.every((value) => Number.isSafeInteger(value) && value >= 0)
}
