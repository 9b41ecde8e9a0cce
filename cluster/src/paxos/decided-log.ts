/**
 * The writes that a member makes to its Paxos storage outside the engine: it changes configuration, trims, and
 * copies decided entries from a peer. One log spans all configurations. The stored promise names the current
 * one, so that a single atomic write moves the member to the next.
 *
 * A copy is safe because it keeps two rules that the engine's own writes also keep:
 *
 * 1. An accepted entry is dropped only if it, or an entry before it, differs from the decided one. The member
 *    may be part of the quorum that has decided an entry, even if it does not know of the decision.
 *
 *        decided    a b c d e       decided    a b c d e
 *        accepted   a b c d         accepted   a x y z
 *        piece      a b             piece      a b
 *        result     a b c d         result     a b
 *
 * 2. The promise is at least the ballot in which the decided entries were decided. A candidate adopts the
 *    highest decided index among its promises. With a lower ballot, it could apply that index to another log.
 *    The ballot of the copy's source satisfies this, so the member promises it.
 */
import assert from 'node:assert/strict'
import { createCborCodec } from 'holdfast'
import { compareBytes, writeReserved } from 'holdfast/internal'
import { type Ballot, compareBallots, type PaxosOp, type PaxosStorage, zeroBallot } from 'holdfast/paxos'

type Operation = PaxosOp<Uint8Array, unknown>

/** The start of a configuration. */
interface Start {
  readonly configurationId: number
  /** The number of entries before it. The last of them is the stop sign of the previous configuration. */
  readonly index: number
  /** This member's last promise in the previous configuration. */
  readonly previousBallot: Ballot
}

/** What a member needs in order to continue from a peer's snapshot. */
export interface SnapshotOrigin {
  /** The index at which the snapshot's configuration starts. */
  readonly startIndex: number
  readonly ballot: Ballot
}

/** Consecutive decided entries of one configuration. */
export interface Piece {
  /** The number of entries before them. */
  readonly from: number
  readonly entries: readonly Uint8Array[]
  readonly ballot: Ballot
  /** Whether the last entry is a stop sign. */
  readonly endsConfiguration: boolean
}

/** The cost of an entry apart from its bytes, so that a limit in bytes also bounds the number of entries. */
const entryOverheadBytes = 512
const startsKey = 'holdfast.cluster.configurations'
const startsCodec = createCborCodec<Start[]>()

export class DecidedLog {
  readonly storage: PaxosStorage<Uint8Array>
  /** The configurations from the start of the log on. After a crash, the last may not have been entered. */
  #starts: readonly Start[]

  constructor(storage: PaxosStorage<Uint8Array>) {
    const stored = storage.logStore.getMeta(startsKey)
    const { configId } = storage.getPromise() ?? zeroBallot
    this.storage = storage
    this.#starts = (stored ? startsCodec.decode(stored) : []).filter(
      (start) => start.configurationId <= configId,
    )
  }

  /** A member that joins later is in configuration 0 until it has received a snapshot. */
  get promise(): Ballot {
    return this.storage.getPromise() ?? zeroBallot
  }

  /** The promise as one number, which has the same order. */
  get term(): number {
    const { configId, n, pid } = this.promise
    return Math.max(configId - 1, 0) * 1e10 + n * 100 + pid
  }

  /** The index at which the current configuration starts. */
  get startIndex(): number {
    return this.#starts.at(-1)?.index ?? 0
  }

  /** The number of decided entries, without a stop sign that has not been passed yet. */
  get decidedIndex(): number {
    return Math.min(this.storage.getDecidedIdx(), this.storage.nextIndex)
  }

  /** Begins a cluster: decides the whole log and `entry`, which then precede a new configuration. */
  begin(entry: Uint8Array): void {
    this.#endConfiguration(this.storage.nextIndex + 1, [{ kind: 'appendEntry', entry }])
  }

  /** If the stop sign is decided, replaces it with the entry that it carries and enters the next configuration. */
  passStopSign(): boolean {
    const { storage } = this
    if (storage.getDecidedIdx() <= storage.nextIndex) return false
    const entry = storage.getStopsign()?.metadata ?? assert.fail('a stop sign carries a membership entry')
    this.#endConfiguration(storage.getDecidedIdx(), [{ kind: 'appendEntry', entry }])
    return true
  }

  trim(index: number): void {
    assert(index <= this.decidedIndex, 'only decided entries are trimmed')
    this.storage.writeAtomically(trimTo(index))
  }

  /** Returns whether the log holds the decided entries from `from` on, and they fit in `maxBytes`. */
  isWithinReach(from: number, maxBytes: number): boolean {
    const count = this.decidedIndex - from
    if (from < this.storage.logStore.firstIndex || count * entryOverheadBytes > maxBytes) return false
    return count <= 0 || this.#read(from, this.decidedIndex, maxBytes).length === count
  }

  /** Returns the first decided entries in `[from, to)`: at least one, and about `maxBytes` at most. */
  readPiece(from: number, to: number, maxBytes: number): Piece {
    assert(from < to && to <= this.decidedIndex, 'a piece consists of decided entries')
    const next = this.#startAfter(from)
    const entries = this.#read(from, Math.min(to, next?.index ?? to), maxBytes)
    const ballot = next?.previousBallot ?? this.promise
    return { from, entries, ballot, endsConfiguration: from + entries.length === next?.index }
  }

  /** Adds a peer's piece in one atomic write. The engine must be stopped, because it caches the storage. */
  writePiece({ from, entries, ballot, endsConfiguration }: Piece): void {
    const { storage } = this
    assert(from === this.decidedIndex, 'a piece continues the decided entries')
    assert(ballot.configId === this.promise.configId, 'members agree on where each configuration ends')
    const end = from + entries.length
    const accepted = storage.getEntries(from, Math.min(end, storage.nextIndex))
    // Rule 1.
    const kept = entries.findIndex((entry, offset) => !isSame(entry, accepted[offset]))
    const writes = kept < 0 ? [] : replaceFrom(from + kept, entries.slice(kept))
    // Rule 2.
    const promise = this.#promiseAtLeast(ballot)
    if (endsConfiguration) this.#endConfiguration(end, [...writes, ...replaceFrom(end, [])], promise)
    else
      storage.writeAtomically([
        ...writes,
        { kind: 'setPromise', ballot: promise },
        { kind: 'setDecidedIdx', index: end },
      ])
  }

  originOf(snapshotIndex: number): SnapshotOrigin {
    const start = this.#starts.findLast(({ index }) => index <= snapshotIndex)
    assert(start !== undefined, 'every retained entry has a known configuration')
    return {
      startIndex: start.index,
      ballot: this.#startAfter(snapshotIndex)?.previousBallot ?? this.promise,
    }
  }

  /** Makes the log start after a peer's snapshot, in one atomic write. The engine must be stopped. */
  skipTo(index: number, { startIndex, ballot }: SnapshotOrigin): void {
    const { storage, promise } = this
    assert(
      index > this.decidedIndex && ballot.configId >= promise.configId,
      'a snapshot moves a member forward',
    )
    const drop = replaceFrom(this.decidedIndex, [])
    const skip: Operation[] = [{ kind: 'setDecidedIdx', index }, ...trimTo(index)]
    if (ballot.configId > promise.configId) {
      // The old configuration has ended, so none of its undecided entries can still be needed.
      const start = { configurationId: ballot.configId, index: startIndex, previousBallot: promise }
      this.#enter(start, ballot, [...drop, ...skip])
    } else
      storage.writeAtomically([
        // Rule 1. Whatever was accepted after the snapshot may be decided.
        ...(index > storage.nextIndex ? drop : []),
        ...skip,
        { kind: 'setPromise', ballot: this.#promiseAtLeast(ballot) },
      ])
  }

  #promiseAtLeast(ballot: Ballot): Ballot {
    return compareBallots(ballot, this.promise) > 0 ? ballot : this.promise
  }

  #startAfter(index: number): Start | undefined {
    return this.#starts.find((start) => start.index > index)
  }

  #read(from: number, to: number, maxBytes: number): Uint8Array[] {
    const limit = Math.min(to, from + Math.ceil(maxBytes / entryOverheadBytes))
    assert(from < limit, 'the range is not empty')
    return this.storage.logStore.read(from, limit, { maxBytes })
  }

  #endConfiguration(
    index: number,
    writes: readonly Operation[],
    previousBallot: Ballot = this.promise,
  ): void {
    const configurationId = previousBallot.configId + 1
    this.#enter({ configurationId, index, previousBallot }, firstBallot(configurationId), [
      ...writes,
      { kind: 'setDecidedIdx', index },
    ])
  }

  #enter(start: Start, promise: Ballot, writes: readonly Operation[]): void {
    const { storage } = this
    const isNeeded = (_: Start, position: number): boolean =>
      (this.#starts[position + 1]?.index ?? Number.POSITIVE_INFINITY) > storage.logStore.firstIndex
    const starts = [...this.#starts.filter(isNeeded), start]
    storage.logStore.defer([writeReserved(startsKey, startsCodec.encode(starts))])
    storage.writeAtomically([
      ...writes,
      { kind: 'setStopsign', stopsign: undefined },
      { kind: 'setPromise', ballot: promise },
      { kind: 'setAcceptedRound', ballot: firstBallot(start.configurationId) },
    ])
    this.#starts = starts
  }
}

/** Returns the lowest ballot of a configuration. Its `pid` is 0, which the engine treats as no ballot. */
function firstBallot(configId: number): Ballot {
  return { ...zeroBallot, configId }
}

function isSame(entry: Uint8Array, other: Uint8Array | undefined): boolean {
  return other !== undefined && compareBytes(entry, other) === 0
}

/** An accepted stop sign follows the last entry, so it is replaced with the suffix. */
function replaceFrom(from: number, entries: readonly Uint8Array[]): Operation[] {
  return [
    { kind: 'appendOnPrefix', from, entries },
    { kind: 'setStopsign', stopsign: undefined },
  ]
}

function trimTo(index: number): Operation[] {
  return [
    { kind: 'trim', upTo: index },
    { kind: 'setCompactedIdx', index },
  ]
}
