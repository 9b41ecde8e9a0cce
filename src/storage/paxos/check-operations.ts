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
 * 8. Within one accepted round, the log only grows.
 * 9. After a higher promise, the accepted round takes no more entries, except decided ones.
 * 10. No write starts beyond the end of the log.
 *
 * `coverage.ts` has the last rule: no entry is removed unless the node has another copy of it.
 */
import { compareBytes } from '../../base/codec/index.ts'
import { CorruptionError, InvalidArgumentError, LogGapError } from '../../base/index.ts'
import { type Ballot, compareBallots, formatBallot } from './ballot.ts'
import type { PaxosOp } from './operations.ts'
import { decodeStopSign, encodeStopSign } from './stop-sign.ts'

export type Ops = readonly PaxosOp<unknown, unknown>[]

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
  /** Returns the number of entries that the snapshot of `setSnapshot` covers, if there is one. */
  snapshotIdx(): number | undefined
  /** Returns whether the log has another entry in the place of any of `entries`, which start at `from`. */
  conflictsWith(from: number, entries: readonly unknown[]): boolean
}

/** The state after a write. */
export interface Outcome {
  readonly nextIndex: number
  readonly compactedIdx: number
  readonly decidedIdx: number
  /** The index below which the write trims, or 0 if it removes no entry. */
  readonly trimmedUpTo: number
  /** The compacted index to which the write jumps from the end of the log, or 0 if it makes no such jump. */
  readonly skippedUpTo: number
}

/**
 * @throws {InvalidArgumentError} If the atomic write `ops`, whose arguments are valid, breaks an invariant.
 * @throws {LogGapError} If it starts beyond the end of the log.
 */
export function checkOperations(stored: StoredPaxos, ops: Ops): Outcome {
  let { nextIndex, compactedIdx, decidedIdx } = stored
  let trimmedUpTo = 0
  let skippedUpTo = 0
  for (const op of ops) {
    if (op.kind === 'appendEntry') nextIndex += 1
    else if (op.kind === 'appendEntries') nextIndex += op.entries.length
    else if (op.kind === 'setDecidedIdx') decidedIdx = op.index
    else if (op.kind === 'trim') {
      const upTo = Math.min(op.upTo, nextIndex)
      if (upTo > stored.firstIndex) trimmedUpTo = Math.max(trimmedUpTo, upTo)
    } else if (op.kind === 'setCompactedIdx') {
      checkNotCompacted(stored, compactedIdx, op.index)
      compactedIdx = op.index
      if (op.index > nextIndex) nextIndex = skippedUpTo = op.index
    } else if (op.kind === 'appendOnPrefix') {
      checkNotDecided(stored, op.from)
      if (op.from <= nextIndex) nextIndex = op.from + op.entries.length
      else if (op.entries.length > 0 || !followsStopsign(stored, ops, op.from))
        throw new LogGapError({ index: op.from, nextIndex })
    }
  }
  checkRounds(stored, ops)
  checkDecidedStopsign(stored, ops, nextIndex)
  checkDecided(stored, ops, decidedIdx, nextIndex)
  checkCompaction(stored, ops, compactedIdx, decidedIdx)
  checkSnapshot(stored, ops, compactedIdx)
  checkEntriesOfRound(stored, ops, nextIndex, decidedIdx)
  return { nextIndex, compactedIdx, decidedIdx, trimmedUpTo, skippedUpTo }
}

/** OmniPaxos counts a stop sign as an entry, so it synchronizes a node that has one from the index after it. */
function followsStopsign(stored: StoredPaxos, ops: Ops, from: number): boolean {
  return (
    from === stored.nextIndex + 1 &&
    stored.encodedStopsign() !== undefined &&
    stopsignAfter(stored, ops) !== undefined
  )
}

function checkNotDecided(stored: StoredPaxos, from: number): void {
  const decided = Math.min(stored.decidedIdx, stored.nextIndex)
  if (from >= decided) return
  throw new InvalidArgumentError(
    'from',
    `Cannot replace the entries at or above index ${from} in log "${stored.log}": every entry before index ${decided} is decided. ` +
      'Skip the entries below getDecidedIdx(). If they differ from the stored ones, either that index is wrong, ' +
      'or they are not from the leader of this cluster',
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

/**
 * Checks a write that stays in the accepted round. The node has told that round's leader which entries it has,
 * and with a higher promise it has told the next leader too. Each of them relies on that answer:
 *
 * ```text
 *                              new entries                a shorter log
 *   promise = accepted round   accepted                   refused
 *   promise > accepted round   only if all are decided    only if a decided entry contradicts the log
 * ```
 *
 * An engine that never stores an accepted round keeps its ballots in its entries, and is not checked.
 */
function checkEntriesOfRound(stored: StoredPaxos, ops: Ops, nextIndex: number, decidedIdx: number): void {
  const lastWrite = ops.findLastIndex((op) => writesEntries(stored, op))
  if (lastWrite < 0 && !ops.some((op) => op.kind === 'appendOnPrefix' || op.kind === 'setStopsign')) return
  const accepted = stored.acceptedRound()
  const newRound = ops.findLast((op) => op.kind === 'setAcceptedRound')?.ballot
  if (accepted === undefined || (newRound !== undefined && compareBallots(newRound, accepted) > 0)) return

  const promiseAfter = (earlier: Ops): Ballot =>
    earlier.findLast((op) => op.kind === 'setPromise')?.ballot ?? stored.promise() ?? accepted
  const stopsign = stopsignAfter(stored, ops)
  const length = acceptedIndex(nextIndex, stopsign)
  const decidesAll = length <= decidedIdx
  // An engine may collect the writes of several messages, so only a promise before the entries forbids them.
  const promise = promiseAfter(ops.slice(0, Math.max(0, lastWrite)))
  if (lastWrite >= 0 && !decidesAll && compareBallots(promise, accepted) > 0)
    throw new InvalidArgumentError(
      'entries',
      `Cannot accept entries in round ${formatBallot(accepted)} on log "${stored.log}" after round ${formatBallot(promise)} was promised: ` +
        `the new leader would not know of them. Ignore the messages of rounds below getPromise(). ${newRoundAdvice}`,
    )

  const storedLength = acceptedIndex(stored.nextIndex, stored.encodedStopsign())
  if (length >= storedLength) return
  // A stop sign that the write puts at the end of a shorter log takes the place of an entry.
  const isContradicted =
    decidesAll &&
    compareBallots(promiseAfter(ops), accepted) > 0 &&
    ((stopsign !== undefined && ops.some((op) => op.kind === 'setStopsign')) ||
      ops.some((op) => op.kind === 'appendOnPrefix' && stored.conflictsWith(op.from, op.entries)))
  if (isContradicted) return
  throw new InvalidArgumentError(
    'entries',
    `Cannot shorten log "${stored.log}" from ${storedLength} to ${length} entries within round ${formatBallot(accepted)}: ` +
      `a quorum may have chosen them. If a message is repeated or late, skip the entries that the log already has. ${newRoundAdvice}`,
  )
}

const newRoundAdvice =
  'To begin a new round, write setAcceptedRound and its entries in one writeAtomically() call'

/** A stop sign is accepted like an entry. Storing the same one again accepts nothing. */
function writesEntries(stored: StoredPaxos, op: Ops[number]): boolean {
  if (op.kind !== 'setStopsign')
    return op.kind === 'appendEntry' || ('entries' in op && op.entries.length > 0)
  if (op.stopsign === undefined) return false
  const before = stored.encodedStopsign()
  return before === undefined || compareBytes(before, encodeStopSign(op.stopsign)) !== 0
}

function checkDecidedStopsign(stored: StoredPaxos, ops: Ops, nextIndex: number): void {
  const decided = stored.decidedIdx > stored.nextIndex ? stored.encodedStopsign() : undefined
  if (decided === undefined) return
  // The stop sign has ended the configuration before the one that it names. The accepted round can be older,
  // because an installation leaves it as it is. The promise does not identify that configuration either, because
  // a leader of the next one may already have raised it.
  const endedConfigId = Math.max(
    stored.acceptedRound()?.configId ?? -1,
    (decodeStopSign(decided)?.nextConfig.configurationId ?? 0) - 1,
  )
  const isLater = (ballot: Ballot | undefined): boolean =>
    ballot !== undefined && ballot.configId > endedConfigId
  const after = stopsignAfter(stored, ops)
  const keepsEnd = nextIndex === stored.nextIndex && after !== undefined && compareBytes(after, decided) === 0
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
  const acceptedIdx = acceptedIndex(nextIndex, stopsignAfter(stored, ops))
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

/** Returns the length of a log, in which a stop sign counts as an entry. */
function acceptedIndex(nextIndex: number, stopsign: Uint8Array | undefined): number {
  return stopsign === undefined ? nextIndex : nextIndex + 1
}

function stopsignAfter(stored: StoredPaxos, ops: Ops): Uint8Array | undefined {
  const op = ops.findLast((op) => op.kind === 'setStopsign')
  return op === undefined ? stored.encodedStopsign() : op.stopsign && encodeStopSign(op.stopsign)
}

/**
 * Checks the stored state, because a third-party log store may lose acknowledged writes.
 *
 * @throws {CorruptionError} If a promise or decided entries are missing.
 */
export function assertPaxosStateIntact(stored: StoredPaxos): void {
  const { log, decidedIdx, nextIndex } = stored
  const [promise, accepted] = [stored.promise(), stored.acceptedRound()]
  if (accepted !== undefined && (promise === undefined || compareBallots(promise, accepted) < 0))
    throw new CorruptionError(
      { log },
      `round ${formatBallot(accepted)} is accepted but not promised: a promise is lost`,
    )
  if (decidedIdx <= acceptedIndex(nextIndex, stored.encodedStopsign())) return
  const detail = `${decidedIdx} entries were decided, but the log has ${nextIndex}: decided entries are lost`
  throw new CorruptionError({ log, index: nextIndex }, detail)
}
