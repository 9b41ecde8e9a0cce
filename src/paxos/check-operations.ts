/** Refuses what an engine that keeps the rules of Paxos does not do, and could not start from. Pure. */
import { InvalidArgumentError } from '../base/index.ts'
import { type Ballot, compareBallots, showBallot } from './ballot.ts'
import type { PaxosOp } from './operations.ts'

/** What is stored before the operations. Read only as far as they need it. */
export interface StoredPaxos {
  /** The log's name, for errors. */
  readonly log: string
  /** The index of the next entry. */
  readonly nextIndex: number
  promise(): Ballot | undefined
  acceptedRound(): Ballot | undefined
  decidedIdx(): number
  hasStopsign(): boolean
}

/** @throws {InvalidArgumentError} a promise would be broken, a decided entry replaced, or more decided than is accepted */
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
  checkDecided(stored, ops, nextIndex)
}

function checkNotDecided(stored: StoredPaxos, from: number): void {
  const decided = Math.min(stored.decidedIdx(), stored.nextIndex)
  if (from >= decided) return
  throw new InvalidArgumentError(
    'from',
    `Cannot replace the entries from index ${from} on in log "${stored.log}": everything before index ${decided} is decided, and ` +
      'stays; either the decided index that was set was wrong, or these entries are not of this cluster’s leader',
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
    `Cannot accept entries in round ${showBallot(acceptedRound)} on log "${stored.log}": the highest round promised is ` +
      `${promised === undefined ? 'none' : showBallot(promised)}; a node promises a round before it accepts in it, so set the promise first`,
  )
}

function checkNotBefore(
  { log }: StoredPaxos,
  what: string,
  ballot: Ballot,
  before: Ballot | undefined,
): void {
  if (before === undefined || compareBallots(ballot, before) >= 0) return
  throw new InvalidArgumentError(
    'ballot',
    `Cannot ${what} round ${showBallot(ballot)} on log "${log}" after round ${showBallot(before)}: a node that goes back may help two ` +
      'leaders; read what is stored, and go on from there',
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
    `Cannot have decided index ${decided} on log "${stored.log}", which has accepted everything before ${nextIndex}: a node decides ` +
      'what it has itself, so take the lower of its own index and the leader’s, and keep a stop sign that is decided',
  )
}
