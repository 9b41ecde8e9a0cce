/**
 * Rejects a write that would break an acceptor's invariants. OmniPaxos orders the operations of an atomic write
 * freely, so the stored state is compared with the state after the last operation.
 *
 * 1. The promise never decreases.
 * 2. A round is accepted only if it was promised, and no higher round was promised before.
 * 3. The decided index never decreases, and never exceeds the accepted index, which counts a stop sign.
 * 4. A decided entry is never replaced.
 * 5. A decided stop sign stays the end of the log, unless the same write promises a round of a later configuration.
 *    While it stays, no round of such a configuration is accepted.
 * 6. The compacted index never decreases. It passes the decided index only together with a snapshot.
 * 7. Only decided or compacted entries are trimmed. The snapshot that covers them is never cleared, and is
 *    not replaced by an older one. A snapshot's age is known only if the same write sets the compacted index.
 */
import { InvalidArgumentError } from '../../base/index.ts'
import { type Ballot, compareBallots, formatBallot } from './ballot.ts'
import type { PaxosOp } from './operations.ts'
import { decodeStopSign, encodeStopSign } from './stop-sign.ts'

type Ops = readonly PaxosOp<unknown, unknown>[]

/** Stored state before the operations are applied. What most writes do not need is read lazily. */
export interface StoredPaxos {
  /** Log name used in errors. */
  readonly log: string
  readonly firstIndex: number
  readonly nextIndex: number
  readonly compactedIdx: number
  readonly decidedIdx: number
  promise(): Ballot | undefined
  acceptedRound(): Ballot | undefined
  encodedStopsign(): Uint8Array | undefined
  hasSnapshot(): boolean
}

/** @throws {InvalidArgumentError} If the atomic write `ops`, whose arguments are valid, breaks an invariant. */
export function checkOperations(stored: StoredPaxos, ops: Ops): void {
  let { nextIndex, compactedIdx, decidedIdx } = stored
  for (const op of ops) {
    if (op.kind === 'appendEntry') nextIndex += 1
    else if (op.kind === 'appendEntries') nextIndex += op.entries.length
    else if (op.kind === 'setDecidedIdx') decidedIdx = op.index
    else if (op.kind === 'setCompactedIdx') {
      checkNotCompacted(stored, compactedIdx, op.index)
      compactedIdx = op.index
      nextIndex = Math.max(nextIndex, op.index)
    } else if (op.kind === 'appendOnPrefix') {
      checkNotDecided(stored, op.from)
      if (op.entries.length > 0 || op.from < nextIndex) nextIndex = op.from + op.entries.length
    }
  }
  checkRounds(stored, ops)
  checkDecidedStopsign(stored, ops, nextIndex)
  checkDecided(stored, ops, decidedIdx, nextIndex)
  checkCompaction(stored, ops, compactedIdx, decidedIdx)
  checkSnapshot(stored, ops, compactedIdx)
}

function checkNotDecided(stored: StoredPaxos, from: number): void {
  const decided = Math.min(stored.decidedIdx, stored.nextIndex)
  if (from >= decided) return
  throw new InvalidArgumentError(
    'from',
    `Cannot replace the entries at or above index ${from} in log "${stored.log}": every entry before index ${decided} is decided. ` +
      'Either the stored decided index is wrong, or the entries are not from the leader of this cluster',
  )
}

function checkNotCompacted({ log }: StoredPaxos, compactedIdx: number, index: number): void {
  if (index >= compactedIdx) return
  throw new InvalidArgumentError(
    'index',
    `Cannot lower the compacted index of log "${log}" from ${compactedIdx} to ${index}: the entries in between could be lost. ` +
      'Ignore a snapshot that is older than getCompactedIdx()',
  )
}

function checkRounds(stored: StoredPaxos, ops: Ops): void {
  const promise = ops.findLast((op) => op.kind === 'setPromise')?.ballot
  const acceptedRound = ops.findLast((op) => op.kind === 'setAcceptedRound')?.ballot
  if (promise !== undefined) checkKeepsPromise(stored, 'promise', promise)
  if (acceptedRound === undefined) return
  checkKeepsPromise(stored, 'accept', acceptedRound)
  const promised = promise ?? stored.promise()
  if (promised !== undefined && compareBallots(acceptedRound, promised) <= 0) return
  throw new InvalidArgumentError(
    'ballot',
    `Cannot accept entries in round ${formatBallot(acceptedRound)} on log "${stored.log}": the highest round promised is ` +
      `${promised === undefined ? 'none' : formatBallot(promised)}. Call setPromise() for the round first`,
  )
}

function checkKeepsPromise(stored: StoredPaxos, action: string, ballot: Ballot): void {
  const promised = stored.promise()
  if (promised === undefined || compareBallots(ballot, promised) >= 0) return
  throw new InvalidArgumentError(
    'ballot',
    `Cannot ${action} round ${formatBallot(ballot)} on log "${stored.log}" after round ${formatBallot(promised)} was promised: ` +
      'returning to a lower round could give two leaders a quorum. Ignore the messages of rounds below getPromise()',
  )
}

function checkDecidedStopsign(stored: StoredPaxos, ops: Ops, nextIndex: number): void {
  const decided = stored.decidedIdx > stored.nextIndex ? stored.encodedStopsign() : undefined
  if (decided === undefined) return
  // The stored promise cannot tell which configuration has ended, because the next leader may have raised it already.
  const endedConfigId =
    stored.acceptedRound()?.configId ?? (decodeStopSign(decided)?.nextConfig.configurationId ?? 0) - 1
  const isLater = (ballot: Ballot | undefined): boolean =>
    ballot !== undefined && ballot.configId > endedConfigId
  const after = stopsignAfter(stored, ops)
  const keepsEnd =
    nextIndex === stored.nextIndex && after !== undefined && Buffer.compare(after, decided) === 0
  const isValid = keepsEnd
    ? !isLater(ops.findLast((op) => op.kind === 'setAcceptedRound')?.ballot)
    : isLater(ops.findLast((op) => op.kind === 'setPromise')?.ballot)
  if (isValid) return
  throw new InvalidArgumentError(
    'ops',
    `Cannot ${keepsEnd ? 'accept a round of a later configuration in' : 'change the end of'} log "${stored.log}": ` +
      `its stop sign at index ${stored.nextIndex} is decided. Continue with a new store, or replace the stop sign in a ` +
      `writeAtomically() call that also promises a ballot with a configId above ${endedConfigId}`,
  )
}

function checkDecided(stored: StoredPaxos, ops: Ops, decidedIdx: number, nextIndex: number): void {
  if (decidedIdx < stored.decidedIdx)
    throw new InvalidArgumentError(
      'index',
      `Cannot lower the decided index of log "${stored.log}" from ${stored.decidedIdx} to ${decidedIdx}: decided entries could then be replaced. ` +
        'Keep the stored index if the leader reports a lower one',
    )
  if (decidedIdx <= nextIndex) return
  const acceptedIdx = nextIndex + (stopsignAfter(stored, ops) === undefined ? 0 : 1)
  if (decidedIdx <= acceptedIdx) return
  throw new InvalidArgumentError(
    'index',
    `Invalid decided index ${decidedIdx} for log "${stored.log}": the accepted index is ${acceptedIdx}. ` +
      'Limit the decided index to the local accepted index',
  )
}

function checkCompaction(stored: StoredPaxos, ops: Ops, compactedIdx: number, decidedIdx: number): void {
  const { log } = stored
  for (const op of ops)
    if (op.kind === 'trim' && op.upTo > Math.max(compactedIdx, decidedIdx))
      throw new InvalidArgumentError(
        'upTo',
        `Cannot trim log "${log}" up to index ${op.upTo}: its decided index is ${decidedIdx}, and its compacted index ${compactedIdx}. ` +
          "Trim only decided entries, or store a leader's snapshot in the same writeAtomically() call",
      )
  const storesSnapshot = ops.findLast((op) => op.kind === 'setSnapshot')?.snapshot !== undefined
  if (storesSnapshot && ops.some((op) => op.kind === 'setCompactedIdx')) return
  if (compactedIdx > Math.max(stored.compactedIdx, decidedIdx))
    throw new InvalidArgumentError(
      'index',
      `Cannot compact log "${log}" up to index ${compactedIdx}: its decided index is ${decidedIdx}. ` +
        "Compact only decided entries, or store a leader's snapshot in the same writeAtomically() call",
    )
}

/** A snapshot is opaque, so only an index in the same write tells its age. */
function checkSnapshot(stored: StoredPaxos, ops: Ops, compactedIdx: number): void {
  const change = ops.findLast((op) => op.kind === 'setSnapshot')
  if (change === undefined) return
  const { log, firstIndex } = stored
  if (change.snapshot === undefined) {
    const trims = ops.flatMap((op) => (op.kind === 'trim' ? [op.upTo] : []))
    const coveredIdx = Math.max(firstIndex, compactedIdx, ...trims)
    if (coveredIdx > 0 && stored.hasSnapshot())
      throw new InvalidArgumentError(
        'snapshot',
        `Cannot clear the snapshot of log "${log}": it stands for the entries before index ${coveredIdx}. Replace it with a newer one`,
      )
  } else if (
    compactedIdx < firstIndex &&
    ops.some((op) => op.kind === 'setCompactedIdx') &&
    stored.hasSnapshot()
  )
    throw new InvalidArgumentError(
      'index',
      `Cannot replace the snapshot of log "${log}" with one of index ${compactedIdx}: the entries before index ${firstIndex} are trimmed. ` +
        'Ignore a snapshot that is older than logStore.firstIndex',
    )
}

function stopsignAfter(stored: StoredPaxos, ops: Ops): Uint8Array | undefined {
  const op = ops.findLast((op) => op.kind === 'setStopsign')
  return op === undefined ? stored.encodedStopsign() : op.stopsign && encodeStopSign(op.stopsign)
}
