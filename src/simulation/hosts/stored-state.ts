/** Reads the state of a Raft or Paxos store, and judges a claim by it. */

import { isDeepStrictEqual } from 'node:util'
import { compareBytes } from '../../base/codec/index.ts'
import { ClosedError, type LogId, PoisonedError } from '../../base/index.ts'
import type { LogStore } from '../../storage/log/index.ts'
import {
  type Acceptor,
  type Ballot,
  compareBallots,
  type PaxosCore,
  type PaxosStorage,
  paxosMetaKeys,
  readPaxosStore,
  zeroBallot,
} from '../../storage/paxos/index.ts'
import { RaftStorage, type ServerId } from '../../storage/raft/index.ts'
import type { SnapshotStore } from '../../storage/snapshots/index.ts'
import {
  type Claim,
  compareTerms,
  formatRound,
  formatTerm,
  type PaxosClaim,
  type RaftClaim,
  type Term,
} from './claims.ts'

/** An entry is known by its commands, because nodes may store equal entries as different bytes. */
export interface StoredEntry {
  /** Sorted, and empty if the entry shows none. */
  readonly commands: readonly string[]
  /** Only Raft stores it. */
  readonly term?: number
}

/** What a node would recover from its store, in the terms that both protocols share. */
export interface StoredState {
  readonly log: LogStore
  /** The current term, or the promised ballot. */
  readonly term: Term
  readonly vote?: ServerId | undefined
  /** The accepted round of Paxos. */
  readonly round?: Ballot
  /**
   * Whether the decided entries of a later leader may have replaced those of {@link round}. An `Acceptor` stores
   * them before it has that leader's whole log, and so under the old round.
   */
  readonly isSuperseded?: boolean
  /** The position of the newest snapshot, or 0. */
  readonly snapshotIndex: number
  /** What an election compares: the term of the last entry or the accepted round, and then the length. */
  readonly rank: readonly [Term, number]
  entry(index: number): StoredEntry | undefined
  /** Returns whether a snapshot supersedes the entry at `index`. */
  isCompacted(index: number): boolean
  /** @param open The sender's open store, which also has the writes that are not durable. */
  findOffense(claim: Claim, open?: StoredState): string | undefined
  describe(): string
}

/** Returns the state of an open store, which a crash would leave if every write so far survived. */
export function stateOf(
  storage: RaftStorage<unknown> | PaxosStorage<unknown> | Acceptor,
): StoredState | undefined {
  try {
    return storage instanceof RaftStorage
      ? new StoredRaft(storage)
      : new StoredPaxos(storage.logStore, storage.snapshots)
  } catch (error) {
    if (error instanceof ClosedError || error instanceof PoisonedError) return undefined
    throw error
  }
}

export class StoredRaft implements StoredState {
  readonly log: LogStore
  readonly term: number
  readonly vote: ServerId | undefined
  readonly #storage: RaftStorage<unknown>

  constructor(storage: RaftStorage<unknown>) {
    const { currentTerm = 0, votedFor } = storage.hardState ?? {}
    this.log = storage.logStore
    this.term = currentTerm
    this.vote = votedFor
    this.#storage = storage
  }

  get snapshotIndex(): number {
    return this.#storage.snapshots.usable()[0]?.index ?? 0
  }

  get rank(): [Term, number] {
    const { log, snapshots } = this.#storage
    const isPending = (snapshot: LogId): boolean => ['beyond', 'conflict'].includes(log.match(snapshot).kind)
    const { term, index } = snapshots.usable().find(isPending) ?? log.lastLogId
    return [term, index]
  }

  entry(index: number): StoredEntry | undefined {
    const bytes = this.log.get(index)
    return bytes && { ...toEntry(bytes), term: this.#storage.log.term(index) }
  }

  isCompacted(index: number): boolean {
    return index < this.log.firstIndex || index <= this.snapshotIndex
  }

  findOffense({ term, vote, entries = 0, snapshot = 0 }: RaftClaim, open?: StoredState): string | undefined {
    if (this.term > term) return undefined
    if (vote !== undefined && open && compareTerms(open.term, term) < 0 && `${vote}` === `${open.vote}`)
      return `granted its vote in term ${term}, but has written a vote for ${vote} only in ${formatTerm(open.term)}`
    const durableVote = this.term === term ? this.vote : undefined
    if (vote !== undefined && durableVote === undefined)
      return `granted its vote in term ${term} before that vote was durable`
    if (vote !== undefined && `${vote}` !== `${durableVote}`)
      return `granted its vote in term ${term} to ${vote}, although it had voted for ${durableVote}`
    if (this.term < term) return `sent a message in term ${term} before that term was durable`
    if (!this.#holds(snapshot))
      return `acknowledged a snapshot at ${formatPosition(snapshot)} before that snapshot was durable`
    if (!this.#holds(entries))
      return `acknowledged the entries through ${formatPosition(entries)} before they were durable`
    return undefined
  }

  describe(): string {
    const { log, snapshots } = this.#storage
    const [newest] = snapshots.usable()
    return [
      `term ${this.term}`,
      this.vote === undefined ? 'no vote' : `a vote for ${this.vote}`,
      log.lastIndex === 0 ? 'no entries' : `a log through ${formatPosition(log.lastLogId)}`,
      newest ? `a snapshot at ${formatPosition(newest)}` : 'no snapshot',
    ].join(', ')
  }

  /** A usable snapshot counts even if the log does not reach it, because recovery completes its installation. */
  #holds(position: number | LogId): boolean {
    const { log, snapshots } = this.#storage
    const index = typeof position === 'number' ? position : position.index
    const isInLog =
      typeof position === 'number'
        ? index <= log.lastIndex
        : index === 0 || ['same', 'purged'].includes(log.match(position).kind)
    const covers = (snapshot: LogId): boolean =>
      snapshot.index > index ||
      (snapshot.index === index && (typeof position === 'number' || position.term === snapshot.term))
    return isInLog || snapshots.usable().some(covers)
  }
}

export class StoredPaxos implements StoredState {
  readonly log: LogStore
  readonly term: Ballot
  readonly #core: PaxosCore<Uint8Array, Uint8Array>
  readonly #snapshots: SnapshotStore

  constructor(log: LogStore, snapshots: SnapshotStore) {
    this.#core = readPaxosStore(log)
    this.log = log
    this.term = this.#core.promise() ?? zeroBallot
    this.#snapshots = snapshots
  }

  get round(): Ballot {
    return this.#core.acceptedRound() ?? zeroBallot
  }

  get isSuperseded(): boolean {
    const decided = this.#core.decidedIdx()
    return decided > 0 && decided === this.log.nextIndex && compareBallots(this.term, this.round) > 0
  }

  get rank(): [Ballot, number] {
    return [this.round, this.#length]
  }

  entry(index: number): StoredEntry | undefined {
    const bytes = this.log.get(index)
    return bytes && toEntry(bytes)
  }

  isCompacted(index: number): boolean {
    return index < this.log.compactedIndex || index < this.snapshotIndex
  }

  findOffense(
    { promise, acceptedRound, entries = 0, snapshot = 0 }: PaxosClaim,
    open?: StoredState,
  ): string | undefined {
    if (promise && compareBallots(this.term, promise) < 0)
      return `promised ballot (${formatRound(promise)}) before that promise was durable`
    if (snapshot > this.#length && snapshot > this.snapshotIndex)
      return `acknowledged a snapshot at index ${snapshot} before that snapshot was durable`
    if (acceptedRound === undefined) return undefined
    const [storedRound] = this.rank
    const roundOrder = compareBallots(storedRound, acceptedRound)
    const round = `round (${formatRound(acceptedRound)})`
    if (roundOrder < 0) return `accepted ${round} before that accepted round was durable`
    // A round at or above the promise may have been accepted after the message was created.
    if (roundOrder > 0 && promise && compareBallots(storedRound, promise) < 0)
      return `reported ${round} with its promise, although it had accepted a later one`
    if (roundOrder > 0 || this.isSuperseded) return undefined
    const isReplaced =
      open &&
      !open.isSuperseded &&
      compareTerms(open.rank[0], acceptedRound) === 0 &&
      this.#differs(open, entries)
    if (entries > this.#length || isReplaced)
      return `acknowledged ${entries} entries in ${round} before they were durable`
    return undefined
  }

  describe(): string {
    const [promise, round] = [this.#core.promise(), this.#core.acceptedRound()]
    return [
      promise ? `promise (${formatRound(promise)})` : 'no promise',
      round ? `accepted round (${formatRound(round)})` : 'no accepted round',
      `${this.#length} entries`,
      this.snapshotIndex > 0 ? `a snapshot at index ${this.snapshotIndex}` : 'no snapshot',
    ].join(', ')
  }

  /** Returns whether the open store has replaced any of the first `count` entries. */
  #differs({ log }: StoredState, count: number): boolean {
    const from = Math.max(this.#core.decidedIdx(), this.log.firstIndex, log.firstIndex)
    for (let index = from; index < Math.min(count, this.log.nextIndex, log.nextIndex); index++) {
      const [a, b] = [this.log.get(index), log.get(index)]
      if (!a || !b || compareBytes(a, b) === 0) continue
      if (commandsIn(a).length === 0 || !isDeepStrictEqual(toEntry(a), toEntry(b))) return true
    }
    return false
  }

  get #length(): number {
    return this.log.nextIndex + (this.log.getMeta(paxosMetaKeys.stopsign) ? 1 : 0)
  }

  get snapshotIndex(): number {
    const isInLog = this.log.getMeta(paxosMetaKeys.snapshot) !== undefined
    return Math.max(isInLog ? this.log.compactedIndex : 0, this.#snapshots.list()[0]?.index ?? 0)
  }
}

/** Returns a unique command. Its fixed width keeps it from being a part of another. */
export function nameCommand(prefix: 'command' | 'probe', number: number): string {
  return `${prefix}-${`${number}`.padStart(5, '0')}`
}

/** Finds nothing if the engine encodes commands in a way that hides their text. */
export function commandsIn(data: Uint8Array | string): string[] {
  return (
    Buffer.from(data)
      .toString('latin1')
      .match(/(command|probe)-\d{5}/g) ?? []
  )
}

/**
 * Compares two entries by term and commands. An entry in which no command was found matches any commands,
 * because the engine's encoding may hide them.
 */
export function isSameEntry(a: StoredEntry | undefined, b: StoredEntry | undefined): boolean {
  if (a === undefined || b === undefined) return a === b
  if (a.term !== b.term) return false
  return a.commands.length === 0 || b.commands.length === 0 || isDeepStrictEqual(a.commands, b.commands)
}

function toEntry(bytes: Uint8Array): StoredEntry {
  return { commands: [...new Set(commandsIn(bytes))].sort() }
}

export function formatEntry(entry: StoredEntry | undefined): string {
  if (entry === undefined) return 'no entry'
  const content = entry.commands.join(' and ') || 'an entry'
  return entry.term === undefined ? content : `${content} of term ${entry.term}`
}

function formatPosition(position: number | LogId): string {
  return typeof position === 'number'
    ? `index ${position}`
    : `index ${position.index} of term ${position.term}`
}
