/** Log format of a proposal: a unique id for deduplication, followed by the command. */

import { InvalidArgumentError } from '../base/index.ts'
import { encodeFields, FieldReader } from '../codec/index.ts'

/** A sequence of proposals from one member. */
export interface Session {
  /** The member's applied index when the session started. */
  readonly startIndex: number
  /** Random number that identifies the session. */
  readonly nonce: number
}

export interface ProposalId extends Session {
  readonly sequence: number
}

export interface Proposal extends ProposalId {
  /**
   * Low-water mark. The proposer knows the outcome of all lower sequence numbers in this session, so replicas
   * can discard those results.
   */
  readonly ackedBelow: number
  readonly command: Uint8Array
}

export function encodeProposal({ startIndex, nonce, sequence, ackedBelow, command }: Proposal): Uint8Array {
  return encodeFields([startIndex, nonce, sequence, ackedBelow, command])
}

export function decodeProposal(data: Uint8Array): Proposal {
  const reader = new FieldReader(data)
  const [startIndex, nonce, sequence, ackedBelow] = [
    reader.number(),
    reader.number(),
    reader.number(),
    reader.number(),
  ]
  return { startIndex, nonce, sequence, ackedBelow, command: reader.bytes() }
}

export function formatProposalId({ startIndex, nonce, sequence }: ProposalId): string {
  return `${startIndex}-${nonce}-${sequence}`
}

export function parseProposalId(text: string): ProposalId {
  const [startIndex = -1, nonce = -1, sequence = -1] = String(text).split('-').map(Number)
  const id = { startIndex, nonce, sequence }
  if (
    [startIndex, nonce, sequence].every((field) => Number.isSafeInteger(field) && field >= 0) &&
    formatProposalId(id) === text
  )
    return id
  throw new InvalidArgumentError(
    'id',
    `Invalid proposal id ${JSON.stringify(text)}: expected the id of an OutcomeUnknownError`,
  )
}
