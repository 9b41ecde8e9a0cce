/**
 * Checks what a message claims about its sender against the disk that the worst power failure would leave.
 *
 * An injected crash exposes a reply that was sent before its flush only if the crash falls between the two,
 * and the peers then rely on the lost data. This check needs neither condition, so it fails at the first such
 * reply.
 */
import { AssertionError } from 'node:assert'
import { join } from 'node:path'
import { inspect, isDeepStrictEqual } from 'node:util'
import { bytesCodec } from '../../base/codec/index.ts'
import { findStoreKinds, Path } from '../../base/files/index.ts'
import {
  ClosedError,
  CorruptionError,
  checkDirectory,
  checkFields,
  checkIndex,
  checkObject,
  invalidArgument,
  type LogId,
  PoisonedError,
  type Protocol,
} from '../../base/index.ts'
import { SimulatedDisk } from '../../disk/index.ts'
import {
  groupsDirectoryName,
  type LogStore,
  openCheckableLogView,
  openSharedJournalView,
  readCodecName,
} from '../../storage/log/index.ts'
import {
  type Ballot,
  checkBallot,
  compareBallots,
  formatBallot,
  PaxosStorage,
  paxosMetaKeys,
  zeroBallot,
} from '../../storage/paxos/index.ts'
import { RaftStorage, raftMetaKeys, type ServerId } from '../../storage/raft/index.ts'
import { SnapshotStore } from '../../storage/snapshots/index.ts'

/**
 * What a Raft message tells its recipient about the sender's durable state. If a later term is durable, the
 * claim holds, because that term ends the vote and its leader may replace the entries.
 */
export interface RaftClaim {
  /** The sender's current term. */
  readonly term: number
  /** The candidate for which the sender has voted in `term`. Compared with `votedFor` as a string. */
  readonly vote?: ServerId | undefined
  /** The index, or the index and term, through which the sender has the log. A snapshot may cover it. */
  readonly entries?: number | LogId | undefined
  /** The position of a snapshot that the sender has. A log that reaches this position also suffices. */
  readonly snapshot?: number | LogId | undefined
}

/** What a Paxos message tells its recipient about the sender's durable state. A higher ballot also satisfies it. */
export interface PaxosClaim {
  /** The ballot that the sender has promised. */
  readonly promise?: Ballot | undefined
  /**
   * The round in which the sender has accepted its log. If the claim also has a `promise`, the sender must
   * not have accepted a later round that is below the promised ballot.
   */
  readonly acceptedRound?: Ballot | undefined
  /** The length of the log accepted in `acceptedRound`, including compacted entries and a stop sign. */
  readonly entries?: number | undefined
  /** The number of entries covered by a snapshot that the sender has. A log of that length also suffices. */
  readonly snapshot?: number | undefined
}

export type Claim = RaftClaim | PaxosClaim

/** A Raft term or a Paxos ballot. */
export type Term = number | Ballot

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

/** A claim that a power failure would make false. */
export interface Breach {
  /** What the sender did, such as "granted its vote in term 5 before that vote was durable". */
  readonly offense: string
  /** The durable state. */
  readonly onDisk: string
}

/**
 * Asserts that `claim` would hold if `disk` lost power now, and with it every unflushed change. Call it
 * wherever your test harness sends a message. It does not affect the disk or the open store.
 *
 * @param directory The directory that was passed to `RaftStorage.open` or `PaxosStorage.open`. For a group in a
 *   shared journal, pass the name of its log, which is `DIRECTORY#name`.
 * @throws {AssertionError} If the claim would not hold. The message shows the durable state.
 * @throws {InvalidArgumentError} If the claim is malformed.
 * @throws {IdentityMismatchError} If the store is of another kind or protocol than the claim.
 * @throws {LogNotFoundError} If `directory` has no store.
 */
export function assertDurable(disk: SimulatedDisk, directory: string, claim: RaftClaim | PaxosClaim): void {
  if (!(disk instanceof SimulatedDisk)) throw invalidArgument('disk', 'a SimulatedDisk', disk)
  checkDirectory(directory)
  checkObject('claim', claim, 'a claim such as { term, vote } or { promise }')
  const isPaxos = !('term' in claim) && ['promise', 'acceptedRound', 'snapshot'].some((name) => name in claim)
  const protocol = isPaxos ? 'paxos' : 'raft'
  checkClaim(claim, protocol)
  const breach = new DurableStore(disk, directory, protocol).findBreach(claim)
  if (breach === undefined) return
  const message = `The node in ${directory} ${formatBreach(claim, breach)}`
  throw new AssertionError({ message, stackStartFn: assertDurable })
}

/** @param message The message that made the claim, formatted. */
export function formatBreach(claim: Claim, { offense, onDisk }: Breach, message?: string): string {
  const lines = [
    ...(message === undefined ? [] : [`Message: ${message}`]),
    `Claim:   ${formatClaim(claim)}`,
    `On disk: ${onDisk}`,
  ]
  return [offense, ...lines].join('\n  ')
}

function formatClaim(claim: Claim): string {
  const fields = Object.entries(claim).filter(([, value]) => value !== undefined)
  const position = (value: Partial<LogId>) =>
    value.index === undefined ? value : { index: value.index, term: value.term }
  return inspect(Object.fromEntries(fields.map(([name, value]) => [name, position(value)])), {
    breakLength: Number.POSITIVE_INFINITY,
  })
}

/** @throws {InvalidArgumentError} If `claim` is malformed or claims nothing. */
export function checkClaim(claim: unknown, protocol: Protocol): asserts claim is Claim {
  if (protocol === 'raft') checkRaftClaim(claim as RaftClaim)
  else checkPaxosClaim(claim as PaxosClaim)
}

function checkRaftClaim(claim: RaftClaim): void {
  checkFields('claim', claim, ['term', 'vote', 'entries', 'snapshot'])
  checkIndex('claim.term', claim.term)
  if (!['undefined', 'number', 'string'].includes(typeof claim.vote))
    throw invalidArgument('claim.vote', 'the id of the candidate', claim.vote)
  for (const name of ['entries', 'snapshot'] as const) {
    const { [name]: position = 0 } = claim
    if (typeof position !== 'object' || position === null) checkIndex(`claim.${name}`, position)
    else for (const field of ['index', 'term'] as const) checkIndex(`claim.${name}.${field}`, position[field])
  }
}

function checkPaxosClaim(claim: PaxosClaim): void {
  checkFields('claim', claim, ['promise', 'acceptedRound', 'entries', 'snapshot'])
  const { promise, acceptedRound, entries, snapshot } = claim
  if (promise !== undefined) checkBallot('claim.promise', promise)
  if (acceptedRound !== undefined || entries !== undefined) checkBallot('claim.acceptedRound', acceptedRound)
  if (entries !== undefined) checkIndex('claim.entries', entries)
  if (snapshot !== undefined) checkIndex('claim.snapshot', snapshot)
  if ((promise ?? acceptedRound ?? snapshot) === undefined)
    throw invalidArgument('claim', 'a promise, an accepted round or a snapshot', claim)
}

/** The durable part of a store on a running disk. It is read again only after a flush. */
export class DurableStore {
  readonly disk: SimulatedDisk
  readonly #directory: string
  readonly #protocol: Protocol
  #cached: { readonly flushes: number; readonly state: StoredState } | undefined

  constructor(disk: SimulatedDisk, directory: string, protocol: Protocol) {
    this.disk = disk
    this.#directory = directory
    this.#protocol = protocol
  }

  get state(): StoredState {
    const { flushes } = this.disk
    if (this.#cached?.flushes !== flushes) this.#cached = { flushes, state: this.#read() }
    return this.#cached.state
  }

  findBreach(claim: Claim, open?: StoredState): Breach | undefined {
    try {
      const offense = this.state.findOffense(claim, open)
      return offense === undefined ? undefined : { offense, onDisk: this.state.describe() }
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error
      const offense = 'sent a message although a power failure would corrupt its store'
      return { offense, onDisk: error.message }
    }
  }

  /** Nothing has to be closed, because the view is on a disk of its own. */
  #read(): StoredState {
    const fileSystem = this.disk.crash({ unsynced: 'lost' })
    const { log, home } = openView(this.#directory, fileSystem)
    const snapshots = SnapshotStore.view(join(home, 'snapshots'), { fileSystem })
    // The checks decode no data, so they only have to present the name of the store's codec.
    const codec = (key: string) => ({ ...bytesCodec, name: readCodecName(log, key) })
    if (this.#protocol === 'raft')
      return new StoredRaft(new RaftStorage({ log, snapshots }, { codec: codec(raftMetaKeys.codec) }))
    const codecs = {
      entryCodec: codec(paxosMetaKeys.entryCodec),
      snapshotCodec: codec(paxosMetaKeys.snapshotCodec),
    }
    return new StoredPaxos(new PaxosStorage({ log }, codecs), snapshots)
  }
}

/** Opens a log, given as a directory or as `DIRECTORY#name`. `home` is the directory of its node or group. */
function openView(location: string, fileSystem: SimulatedDisk): { log: LogStore; home: string } {
  // A directory can have a `#` in its name, but a log cannot.
  const [, directory = location, name] = /^(.*)#([^#]+)$/s.exec(location) ?? []
  const journal = new Path(directory, fileSystem)
  if (name === undefined || !findStoreKinds(journal).includes('shared journal'))
    return { log: openCheckableLogView(new Path(location, fileSystem)).view, home: location }
  const log = openSharedJournalView(journal).openLog(name)
  return { log, home: join(directory, groupsDirectoryName, log.id) }
}

/** Returns the state of an open store, which a crash would leave if every write so far survived. */
export function stateOf(storage: RaftStorage<unknown> | PaxosStorage<unknown>): StoredState | undefined {
  try {
    return storage instanceof RaftStorage
      ? new StoredRaft(storage)
      : new StoredPaxos(storage, storage.snapshots)
  } catch (error) {
    if (error instanceof ClosedError || error instanceof PoisonedError) return undefined
    throw error
  }
}

class StoredRaft implements StoredState {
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

class StoredPaxos implements StoredState {
  readonly log: LogStore
  readonly term: Ballot
  readonly #storage: PaxosStorage<unknown>
  readonly #snapshots: SnapshotStore

  constructor(storage: PaxosStorage<unknown>, snapshots: SnapshotStore) {
    this.log = storage.logStore
    this.term = storage.getPromise() ?? zeroBallot
    this.#storage = storage
    this.#snapshots = snapshots
  }

  get round(): Ballot {
    return this.#storage.getAcceptedRound() ?? zeroBallot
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
    if (roundOrder > 0) return undefined
    const isReplaced = open && compareTerms(open.rank[0], acceptedRound) === 0 && this.#differs(open, entries)
    if (entries > this.#length || isReplaced)
      return `acknowledged ${entries} entries in ${round} before they were durable`
    return undefined
  }

  describe(): string {
    const [promise, round] = [this.#storage.getPromise(), this.#storage.getAcceptedRound()]
    return [
      promise ? `promise (${formatRound(promise)})` : 'no promise',
      round ? `accepted round (${formatRound(round)})` : 'no accepted round',
      `${this.#length} entries`,
      this.snapshotIndex > 0 ? `a snapshot at index ${this.snapshotIndex}` : 'no snapshot',
    ].join(', ')
  }

  /** Returns whether the open store has replaced any of the first `count` entries. */
  #differs({ log }: StoredState, count: number): boolean {
    const from = Math.max(this.#storage.getDecidedIdx(), this.log.firstIndex, log.firstIndex)
    for (let index = from; index < Math.min(count, this.log.nextIndex, log.nextIndex); index++) {
      const [a, b] = [this.log.get(index), log.get(index)]
      if (!a || !b || Buffer.compare(a, b) === 0) continue
      if (commandsIn(a).length === 0 || !isDeepStrictEqual(toEntry(a), toEntry(b))) return true
    }
    return false
  }

  get #length(): number {
    return this.#storage.nextIndex + (this.#storage.getStopsign() ? 1 : 0)
  }

  get snapshotIndex(): number {
    const isInLog = this.log.getMeta(paxosMetaKeys.snapshot) !== undefined
    return Math.max(isInLog ? this.#storage.getCompactedIdx() : 0, this.#snapshots.list()[0]?.index ?? 0)
  }
}

export function compareTerms(a: Term, b: Term): number {
  const toBallot = (term: Term): Ballot => (typeof term === 'number' ? { ...zeroBallot, n: term } : term)
  return compareBallots(toBallot(a), toBallot(b))
}

export function formatTerm(term: Term): string {
  return typeof term === 'number' ? `term ${term}` : `ballot (${formatRound(term)})`
}

/** Omits the fields that most engines leave at 0. */
function formatRound(ballot: Ballot): string {
  return ballot.configId || ballot.priority ? formatBallot(ballot) : `n ${ballot.n} pid ${ballot.pid}`
}

/** Returns the index of the last entry that `claim` acknowledges. */
export function lastClaimedIndex(claim: Claim): number | undefined {
  const position = claim.entries ?? claim.snapshot
  if (!position) return undefined
  if (typeof position === 'object') return position.index
  return 'term' in claim ? position : position - 1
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
