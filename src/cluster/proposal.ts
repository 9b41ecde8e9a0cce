/** A proposal as it is in the log: what tells it from all others, and its command. */

import { InvalidArgumentError } from '../base/index.ts'
import { encodeParts, PartReader } from '../codec/index.ts'

/** Proposals of one member, one after the other. */
export interface Session {
  /** How far its member had applied the log when it began. */
  readonly birth: number
  /** At random. */
  readonly nonce: number
}

export interface ProposalId extends Session {
  readonly sequence: number
}

export interface Proposal extends ProposalId {
  /** Whoever made the proposals before this one knows what became of them: no member need remember it. */
  readonly settledBelow: number
  readonly command: Uint8Array
}

export function encodeProposal({ birth, nonce, sequence, settledBelow, command }: Proposal): Uint8Array {
  return encodeParts([birth, nonce, sequence, settledBelow, command])
}

export function decodeProposal(data: Uint8Array): Proposal {
  const reader = new PartReader(data)
  const [birth, nonce, sequence, settledBelow] = [
    reader.number(),
    reader.number(),
    reader.number(),
    reader.number(),
  ]
  return { birth, nonce, sequence, settledBelow, command: reader.bytes() }
}

export function showId({ birth, nonce, sequence }: ProposalId): string {
  return `${birth}-${nonce}-${sequence}`
}

export function parseId(text: string): ProposalId {
  const [birth = -1, nonce = -1, sequence = -1] = String(text).split('-').map(Number)
  const id = { birth, nonce, sequence }
  if (
    [birth, nonce, sequence].every((part) => Number.isSafeInteger(part) && part >= 0) &&
    showId(id) === text
  )
    return id
  throw new InvalidArgumentError(
    'id',
    `Cannot use ${JSON.stringify(text)} as id: give that of an OutcomeUnknownError`,
  )
}
