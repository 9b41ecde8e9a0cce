/** Rejects operations that violate Paxos invariants and would leave the node unable to recover. */
import { InvalidArgumentError } from '../base/index.ts'
import { type Ballot, compareBallots, formatBallot } from './ballot.ts'
import type { PaxosOp } from './operations.ts'

/** Stored state before the operations are applied. Metadata is read lazily. */
export interface StoredPaxos {
  /** Log name used in errors. */
  readonly log: string
  /** The index of the next entry. */
  readonly nextIndex: number
  promise(): Ballot | undefined
  acceptedRound(): Ballot | undefined
  decidedIdx(): number
  hasStopsign(): boolean
}

/**
 * Validates an atomic group of operations against the stored state.
 *
 * @throws {InvalidArgumentError} If it would break a promise, replace a decided entry, lower the decided
 *   index, or decide an entry that was not accepted.
 */
export function checkOperations(stored: StoredPaxos, ops: readonly PaxosOp<unknown, unknown>[]): void {
  let { nextIndex } = stored
  for (const op of ops) {
    if (op.kind === 'appendEntry') nextIndex += 1
    else if (op.kind === 'appendEntries') nextIndex += op.entries.length
    else if (op.kind === 'setCompactedIdx') nextIndex = Math.max(nextIndex, op.index)
    else if (op.kind === 'appendOnPrefix') {
      checkNotDecided(stored, op.from)
      if (op.entries.length > 0 || op.from < nextIndex) nextIndex = op.from + op.entries.length
    }
  }
  checkRounds(stored, ops)
  checkStaysDecided(stored, ops)
  checkDecided(stored, ops, nextIndex)
}

function checkNotDecided(stored: StoredPaxos, from: number): void {
  const decided = Math.min(stored.decidedIdx(), stored.nextIndex)
  if (from >= decided) return
  throw new InvalidArgumentError(
    'from',
    `Cannot replace the entries at or above index ${from} in log "${stored.log}": every entry before index ${decided} is decided. ` +
      'Either the stored decided index is wrong, or the entries are not from the leader of this cluster',
  )
}

function checkRounds(stored: StoredPaxos, ops: readonly PaxosOp<unknown, unknown>[]): void {
  const last = (kind: PaxosOp<unknown, unknown>['kind']): Ballot | undefined =>
    ops.flatMap((op) => (op.kind === kind && 'ballot' in op ? [op.ballot] : [])).at(-1)
  const [promise, acceptedRound] = [last('setPromise'), last('setAcceptedRound')]
  if (promise !== undefined) checkNotBefore(stored, 'promise', promise, stored.promise())
  if (acceptedRound === undefined) return
  checkNotBefore(stored, 'accept', acceptedRound, stored.acceptedRound())
  const promised = promise ?? stored.promise()
  if (promised !== undefined && compareBallots(acceptedRound, promised) <= 0) return
  throw new InvalidArgumentError(
    'ballot',
    `Cannot accept entries in round ${formatBallot(acceptedRound)} on log "${stored.log}": the highest round promised is ` +
      `${promised === undefined ? 'none' : formatBallot(promised)}. Call setPromise() for the round first`,
  )
}

function checkNotBefore(
  { log }: StoredPaxos,
  action: string,
  ballot: Ballot,
  before: Ballot | undefined,
): void {
  if (before === undefined || compareBallots(ballot, before) >= 0) return
  throw new InvalidArgumentError(
    'ballot',
    `Cannot ${action} round ${formatBallot(ballot)} on log "${log}" after round ${formatBallot(before)}: ` +
      'returning to a lower round could give two leaders a quorum. Continue from the stored ballot',
  )
}

function checkStaysDecided(stored: StoredPaxos, ops: readonly PaxosOp<unknown, unknown>[]): void {
  const index = ops.findLast((op) => op.kind === 'setDecidedIdx')?.index
  if (index === undefined || index >= stored.decidedIdx()) return
  throw new InvalidArgumentError(
    'index',
    `Cannot lower the decided index of log "${stored.log}" from ${stored.decidedIdx()} to ${index}: decided entries could then be replaced. ` +
      'Keep the stored index if the leader reports a lower one',
  )
}

function checkDecided(
  stored: StoredPaxos,
  ops: readonly PaxosOp<unknown, unknown>[],
  nextIndex: number,
): void {
  const stopsign = ops.findLast((op) => op.kind === 'setStopsign')
  const decided =
    ops.findLast((op) => op.kind === 'setDecidedIdx')?.index ?? (stopsign && stored.decidedIdx())
  if (decided === undefined || decided <= nextIndex) return
  const hasStopsign = stopsign === undefined ? stored.hasStopsign() : stopsign.stopsign !== undefined
  if (decided === nextIndex + 1 && hasStopsign) return
  throw new InvalidArgumentError(
    'index',
    `Invalid decided index ${decided} for log "${stored.log}": the accepted index is ${nextIndex}. ` +
      'Limit the decided index to the local accepted index, and do not clear a decided stop sign',
  )
}
