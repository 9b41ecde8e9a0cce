/** Encoding and ordering of ballots, which identify promised and accepted rounds. */

import { readU64, writeU64 } from '../../base/codec/index.ts'
import { checkFields, checkIndex, invalidArgument } from '../../base/index.ts'

/** Identifies a round, as in OmniPaxos. Each field is a safe integer >= 0. */
export interface Ballot {
  readonly configId: number
  readonly n: number
  readonly priority: number
  readonly pid: number
}

/** The lowest ballot, for a node that has none yet: `storage.getPromise() ?? zeroBallot`. */
export const zeroBallot: Ballot = Object.freeze({ configId: 0, n: 0, priority: 0, pid: 0 })

const fields = ['configId', 'n', 'priority', 'pid'] as const
const ballotBytes = fields.length * 8

/** @throws {InvalidArgumentError} If `ballot` is invalid. */
export function checkBallot(argument: string, ballot: unknown): asserts ballot is Ballot {
  checkFields(argument, ballot, fields)
  for (const field of fields) {
    const value = (ballot as Ballot)[field]
    if (!isIndex(value)) checkIndex(`${argument}.${field}`, value)
  }
}

/** @throws {InvalidArgumentError} If `ballot` is invalid. */
export function encodeBallot(ballot: Ballot): Uint8Array {
  checkBallot('ballot', ballot)
  const bytes = new Uint8Array(ballotBytes)
  for (const [position, field] of fields.entries()) writeU64(bytes, position * 8, ballot[field])
  return bytes
}

/** Returns `undefined` if `bytes` has the wrong length. */
export function decodeBallot(bytes: Uint8Array): Ballot | undefined {
  if (bytes.length !== ballotBytes) return undefined
  const [configId = 0, n = 0, priority = 0, pid = 0] = fields.map((_, position) =>
    readU64(bytes, position * 8),
  )
  return { configId, n, priority, pid }
}

/**
 * Compares ballots by `configId`, `n`, `priority`, then `pid`. The result is negative if `left` is lower.
 *
 * @throws {InvalidArgumentError} If a field is missing or invalid, as after a wire format that omits zeros.
 */
export function compareBallots(left: Ballot, right: Ballot): number {
  checkComparable('left', left)
  checkComparable('right', right)
  return (
    left.configId - right.configId ||
    left.n - right.n ||
    left.priority - right.priority ||
    left.pid - right.pid
  )
}

export function isSameBallot(ballot: Ballot, other: Ballot | undefined): boolean {
  return other !== undefined && compareBallots(ballot, other) === 0
}

/** Unlike {@link checkBallot}, it accepts further fields, because a comparison stores nothing. */
function checkComparable(argument: string, ballot: Ballot): void {
  if (isIndex(ballot?.configId) && isIndex(ballot.n) && isIndex(ballot.priority) && isIndex(ballot.pid))
    return
  throw invalidArgument(argument, `a ballot, with an integer >= 0 in each of ${fields.join(', ')}`, ballot)
}

function isIndex(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0
}

export function formatBallot(ballot: Ballot): string {
  return fields.map((field) => `${field} ${ballot[field]}`).join(' ')
}
