/**
 * An acceptor of sequence Paxos. Its safety rests on three invariants of the stored state:
 *
 * 1. A round is stored only together with a log that reaches an `end` of that round. Every such end lies at or
 *    beyond the log that the leader has adopted, so a log of that round has all that earlier rounds have chosen.
 * 2. While the round stays, only decided entries replace others. The log gets shorter only if one of them
 *    contradicts it, which proves that a later round has a quorum.
 * 3. The promise is never below the round that has chosen a decided entry. So the decided entries are a prefix
 *    of the log of every leader to which the node still listens.
 */
import { paxosAtomicWriteName, paxosOperationNames } from '../../../failpoints/index.ts'
import { bytesCodec } from '../../base/codec/index.ts'
import type { FileSystem, Path } from '../../base/files/index.ts'
import {
  type ByteSource,
  checkDirectory,
  checkIndex,
  checkObject,
  checkStoreOptions,
  InvalidArgumentError,
  OverloadedError,
} from '../../base/index.ts'
import {
  checkAssembly,
  type LogStore,
  type OpenLogOptions,
  openLogOptionNames,
  type SharedJournal,
  type SharedLogOptions,
  sharedLogOptionNames,
  stateDirectoryIn,
  UndeliveredRejection,
} from '../log/index.ts'
import type {
  InstallSnapshotOptions,
  SnapshotCalls,
  SnapshotInfo,
  SnapshotStore,
} from '../snapshots/index.ts'
import { type Ballot, checkBallot, compareBallots, isSameBallot, zeroBallot } from './ballot.ts'
import { PaxosCore } from './core.ts'
import { IncomingRound } from './incoming-round.ts'
import {
  type AcceptedMessage,
  type BehindMessage,
  checkEntries,
  checkLimit,
  checkMessage,
  type EntriesMessage,
  type MessageLimit,
  maxLimitBytes,
  type PaxosMessage,
  type PrepareMessage,
  type PromisedMessage,
  type RefusedMessage,
  repliesTo,
  resolveLimit,
} from './messages.ts'
import { openGroup, openNode } from './open.ts'
import { isDeferred, type PaxosOp } from './operations.ts'
import { type PaxosRecovery, raiseDecidedIdx, recoverPaxos } from './recovery.ts'
import { PaxosSnapshotCalls } from './snapshot-calls.ts'
import type { PaxosLeaderSnapshot, PaxosSnapshotInfo } from './snapshot-files.ts'
import { sizeOfEntries, UndecidedSize } from './undecided-size.ts'

/** Options of the {@link Acceptor} constructor. */
export interface AcceptorOptions {
  /**
   * The size of the undecided entries beyond which `append` refuses more, from 1 to 256 MiB. Each entry counts as
   * its bytes plus 256. A node that takes a new leader's log keeps at most twice the largest limit of any node in
   * memory, and one message. Default: 64 MiB.
   */
  readonly maxUndecidedBytes?: number | undefined
}

/** Options of {@link Acceptor.open}. */
export interface OpenAcceptorOptions extends AcceptorOptions, OpenLogOptions {}

/** The open stores from which an {@link Acceptor} is assembled. */
export interface AcceptorDeps {
  readonly log: LogStore
  readonly snapshots: SnapshotStore
}

/** How an acceptor keeps its applier informed. */
export interface AcceptorWatcher {
  /** Throws to refuse an entry that the applier could not apply. */
  checkEntry(index: number, data: Uint8Array): void
  /** Throws to refuse a snapshot. `head` is the start of its data. */
  checkSnapshot(info: SnapshotInfo, head: Uint8Array): void
  /** Called once `entries` have replaced the log from `from` on. */
  noteEntries(from: number, entries: readonly Uint8Array[]): void
  /** Called once a snapshot has replaced the entries before `upTo`. */
  noteInstallation(upTo: number): void
}

/** What only the applier of an acceptor may call. */
export interface AcceptorAccess {
  readonly inSnapshotTurn: SnapshotCalls['inTurn']
  /** Returns the newest snapshot that covers the trimmed entries, without verifying it. */
  coveringSnapshot(): SnapshotInfo | undefined
  recover(): Promise<PaxosRecovery>
  /** Permits writes. `applied` is the number of entries in the machine. */
  start(applied: number): void
  /** Resolves once a crash could lose nothing of the first `upTo` entries but the fact that they are decided. */
  whenDurable(upTo: number): Promise<void> | undefined
}

/** The last campaign of this process. A restart forgets it, so no ballot is led twice. */
interface Campaign {
  /** It is durable. */
  readonly ballot: Ballot
  /** The best log of a quorum. */
  adopted?: Pick<PromisedMessage, 'round' | 'length'>
  undecided?: UndecidedSize
}

type Op = PaxosOp<Uint8Array, Uint8Array>

/**
 * The log, ballots and snapshots of one node of Multi-Paxos, and the rules by which they change. The engine has the
 * timers and the transport, and an `Applier` applies the decided entries.
 *
 * Each call takes effect at once, and resolves to its reply when all that the reply claims is durable. Calls may
 * overlap, and then share a flush. Messages may be lost, repeated, late or reordered. Methods may throw:
 * - `InvalidArgumentError` if a message or a limit is malformed, or if they would write before `Applier.open` has
 *   resolved. Nothing has changed.
 * - `WriteFailedError` if a disk write fails. Send no reply. Unless it is `inDoubt`, the acceptor remains usable.
 * - `ReadFailedError`, `CorruptionError`, `PoisonedError` and `ClosedError`, like every store.
 */
export class Acceptor {
  readonly #core: PaxosCore<Uint8Array, Uint8Array>
  readonly #snapshotCalls: PaxosSnapshotCalls<Uint8Array, Uint8Array>
  readonly #maxUndecidedBytes: number
  readonly #undelivered = new UndeliveredRejection()
  #home: Path | undefined
  #watcher: AcceptorWatcher | undefined
  #isStarted = false
  #campaign: Campaign | undefined
  #incoming: IncomingRound | undefined
  /** The flush of the last write, unless that write is still being staged or has failed. */
  #lastWrite: Promise<void> | undefined

  /**
   * Takes ownership of an open log store and snapshot store, such as a log in LMDB. `close()` closes both.
   *
   * @throws {IdentityMismatchError} If the log belongs to `RaftStorage` or `PaxosStorage`, or is a plain log with
   *   entries.
   * @throws {ReplicaMismatchError} If the snapshots belong to another log. Both stores stay open and unchanged.
   */
  constructor(deps: AcceptorDeps, options: AcceptorOptions = {}) {
    checkAssembly(deps, options, ['maxUndecidedBytes'])
    checkObject('deps.snapshots', deps.snapshots, 'a `SnapshotStore`')
    this.#maxUndecidedBytes = maxUndecidedBytesOf(options)
    this.#core = new PaxosCore(deps, {
      kind: 'acceptor',
      entryCodec: bytesCodec,
      snapshotCodec: bytesCodec,
      strict: true,
      allowUncoveredTrims: false,
    })
    this.#snapshotCalls = new PaxosSnapshotCalls(this.#core)
  }

  /**
   * Opens the log and the snapshots in `directory`, and holds its lock until `close()`. Create the store with
   * `holdfast init` or `create: true`. Pass the result to `Applier.open`.
   *
   * @throws Any error from `openLog`, the constructor or `SnapshotStore.open`. Nothing is left open.
   */
  static open(directory: string, options: OpenAcceptorOptions = {}): Acceptor {
    checkDirectory(directory)
    checkStoreOptions(options, [...openLogOptionNames, 'maxUndecidedBytes'])
    const { maxUndecidedBytes: _, ...logOptions } = options
    return openNode(directory, logOptions, 'acceptor', Acceptor.#builder(options))
  }

  /**
   * Opens the group `name` in a shared journal. Closing the journal closes the acceptor too.
   *
   * @param name 1 to 200 letters, digits or any of `_ . : / -`.
   * @throws Any error from `openSharedLog`, the constructor or `SnapshotStore.open`. Nothing is left open.
   */
  static openShared(
    journal: SharedJournal,
    name: string,
    options: AcceptorOptions & SharedLogOptions = {},
  ): Acceptor {
    checkStoreOptions(options, [...sharedLogOptionNames, 'maxUndecidedBytes'])
    const { maxUndecidedBytes: _, ...logOptions } = options
    return openGroup(journal, name, logOptions, 'acceptor', Acceptor.#builder(options))
  }

  /** Checks the options before a log is opened, so that an invalid call creates nothing. */
  static #builder(options: AcceptorOptions): (deps: AcceptorDeps, home: Path) => Acceptor {
    const maxUndecidedBytes = maxUndecidedBytesOf(options)
    return (deps, home) => {
      const acceptor = new Acceptor(deps, { maxUndecidedBytes })
      acceptor.#home = home
      return acceptor
    }
  }

  /** Log name used in errors and metrics. */
  get name(): string {
    return this.#core.log.name
  }

  /** Underlying log store. Do not modify its entries directly. */
  get logStore(): LogStore {
    return this.#core.log
  }

  /** The snapshot files. Read the one of {@link newestSnapshot} with `snapshots.open(id)`. */
  get snapshots(): SnapshotStore {
    return this.#core.snapshots
  }

  /**
   * The absolute directory for a state machine on disk, where the `holdfast` command looks for it.
   *
   * @throws {InvalidArgumentError} If this acceptor was not created by {@link open} or {@link openShared}.
   */
  get stateDirectory(): string {
    return stateDirectoryIn(this.#home, this.logStore)
  }

  /** The file system that holds {@link stateDirectory}, or `undefined` if this acceptor has no directory. */
  get fileSystem(): FileSystem | undefined {
    return this.#home?.fileSystem
  }

  /** The highest promised ballot, or `zeroBallot`. It may not be durable yet, so build no reply from it. */
  get promise(): Ballot {
    return this.#core.promise() ?? zeroBallot
  }

  /** The number of entries in the log, including the trimmed ones. The last may not be durable yet. */
  get length(): number {
    return this.#core.log.nextIndex
  }

  /** The number of entries that are known to be decided. */
  get decided(): number {
    return this.#core.decidedIdx()
  }

  /** Whether the node has stored the log that it adopted in its last {@link campaign}, and has promised no more. */
  get isLeader(): boolean {
    return this.#campaign !== undefined && this.#leading(this.#campaign.ballot) !== undefined
  }

  get #round(): Ballot {
    return this.#core.acceptedRound() ?? zeroBallot
  }

  /**
   * Promises a new ballot, and resolves to the message to send to every node, including this one. Repeat that
   * message while a pull makes progress, so that no other campaign interrupts it.
   *
   * The ballot's `priority` is drawn from `Math.random`, so two nodes with one `nodeId` make different ballots.
   *
   * @param nodeId An integer >= 0, which becomes the ballot's `pid`.
   */
  async campaign(nodeId: number): Promise<PrepareMessage> {
    this.#checkCall('campaign', () => checkIndex('nodeId', nodeId))
    const { configId, n } = this.promise
    const ballot = { configId, n: n + 1, priority: Math.floor(Math.random() * 2 ** 53), pid: nodeId }
    await this.#reply(undefined, [{ kind: 'setPromise', ballot }])
    // A later campaign may have resolved first.
    if (compareBallots(ballot, this.#campaign?.ballot ?? zeroBallot) > 0) this.#campaign = { ballot }
    return { kind: 'prepare', ballot: { ...ballot } }
  }

  /** Promises to refuse all lower ballots. A ballot with another `configId` than the promise is refused. */
  async prepare(ballot: Ballot): Promise<PromisedMessage | RefusedMessage> {
    this.#checkCall('prepare', () => checkBallot('ballot', ballot))
    if (!this.#listensTo(ballot)) return await this.#reply(this.#refusal(ballot))
    const reply = {
      kind: 'promised',
      ballot: { ...ballot },
      round: this.#round,
      length: this.length,
    } as const
    return await this.#reply(reply, this.#promiseOps(ballot))
  }

  /**
   * Picks the best log among the promises of a quorum, and returns the request to send to the node that has it,
   * which may be this one. Pass the answers to {@link accept}. Call it again for each further promise, because a
   * request may be lost.
   *
   * @param ballot The ballot of {@link campaign}.
   * @param replies The reply of each node, by its ID. Only those of the kind `promised` to `ballot` count.
   * @param quorum The number of promises that make a quorum, usually a majority of all nodes.
   * @returns `undefined` below the quorum, and once the node leads or has promised a higher ballot.
   */
  adopt<Node extends number | string>(
    ballot: Ballot,
    replies: ReadonlyMap<Node, PaxosMessage>,
    quorum: number,
  ): { readonly source: Node; readonly request: BehindMessage } | undefined {
    const promises = this.#checkCall('adopt', () => {
      checkLimit('quorum', quorum)
      return repliesTo(ballot, 'promised', replies)
    })
    const campaign = this.#campaigning(ballot)
    if (campaign === undefined || isSameBallot(ballot, this.#round) || promises.length < quorum)
      return undefined
    const [source, { round, length }] = promises.reduce((best, other) =>
      (compareBallots(other[1].round, best[1].round) || other[1].length - best[1].length) > 0 ? other : best,
    )
    // The parts of two different logs would add up to a log that no leader has proposed.
    if (!isSameBallot(round, campaign.adopted?.round) || length !== campaign.adopted?.length) {
      this.#incoming = undefined
      campaign.adopted = { round: { ...round }, length }
    }
    const from = Math.max(this.decided, this.#incoming?.next ?? 0)
    return { source, request: { kind: 'behind', ballot: { ...ballot }, from } }
  }

  /**
   * Builds a message with the entries from `from` on, or with none if the log ends there. A leader sends it to a
   * follower, and the node with the best log to a candidate. It may leave at once, so that a leader and its
   * followers flush in parallel.
   *
   * @returns The kind `trimmed` if the log begins after `from`: send {@link newestSnapshot} instead. The kind
   *   `refused` unless `ballot` is the promise.
   */
  read(
    ballot: Ballot,
    from: number,
    limit: MessageLimit = {},
  ): EntriesMessage | RefusedMessage | { readonly kind: 'trimmed' } {
    checkBallot('ballot', ballot)
    checkIndex('from', from)
    const { maxEntries, maxBytes } = resolveLimit(limit)
    const { log, engineLog } = this.#core
    engineLog.assertReadable(from)
    if (!isSameBallot(ballot, this.promise)) return this.#refusal(ballot)
    if (from < log.firstIndex) return { kind: 'trimmed' }
    const end = log.nextIndex
    const start = Math.min(from, end)
    const entries = log.read(start, Math.min(end, start + maxEntries), { maxBytes })
    return {
      kind: 'entries',
      ballot: { ...ballot },
      round: this.#round,
      from: start,
      entries,
      end,
      decided: this.decided,
    }
  }

  /**
   * Stores a message of {@link read}, and learns from it what is decided. A new round is accepted only once its
   * whole log has arrived, and until then the reply is `behind`. A candidate for which the reply is `accepted` has
   * become the leader.
   */
  async accept(message: EntriesMessage): Promise<AcceptedMessage | BehindMessage | RefusedMessage> {
    this.#checkCall('accept', () => {
      checkMessage(message)
      this.#checkIsEncoded(message.from, message.entries)
    })
    const { ballot, round } = message
    const isOffer = compareBallots(round, ballot) < 0
    if (!this.#listensTo(ballot) || (isOffer && !this.#isAdopted(message)))
      return await this.#reply(this.#refusal(ballot))
    if (!isSameBallot(ballot, this.#round)) return await this.#beginRound(message)
    // A late offer must not add entries of an old round to the log of the leader.
    if (isOffer) return await this.#reply(accepted(ballot, this.length))
    return await this.#continueRound(message)
  }

  /** Returns whether an offer is from a log that is as good as the best of the quorum, and of the same round. */
  #isAdopted({ ballot, round, end }: EntriesMessage): boolean {
    const adopted = this.#campaigning(ballot)?.adopted
    return adopted !== undefined && isSameBallot(round, adopted.round) && end >= adopted.length
  }

  #continueRound({
    ballot,
    from,
    entries,
    decided,
  }: EntriesMessage): Promise<AcceptedMessage | BehindMessage> {
    const { length } = this
    const missing = from > length ? [] : entries.slice(length - from)
    const ops: Op[] = missing.length > 0 ? [{ kind: 'appendEntries', entries: missing }] : []
    ops.push(...this.#decideOps(Math.min(decided, length + missing.length)))
    return this.#reply(
      from > length ? behind(ballot, length) : accepted(ballot, length + missing.length),
      ops,
    )
  }

  /**
   * Every write here replaces all undecided entries, even the equal ones. That lowers the log's `durableIndex`, so
   * the applier waits for this write, and its machine cannot become durable before the promise and the round.
   */
  #beginRound(message: EntriesMessage): Promise<AcceptedMessage | BehindMessage> {
    const { ballot } = message
    const from = this.decided
    const incoming =
      this.#incoming && isSameBallot(ballot, this.#incoming.ballot)
        ? this.#incoming
        : new IncomingRound(ballot)
    // If the write or a read fails, the buffer is gone, so that it cannot grow on a full disk.
    this.#incoming = undefined
    incoming.startAt(from)
    incoming.add(message)
    const ops = this.#promiseOps(ballot)
    if (incoming.isComplete) {
      ops.push(
        { kind: 'setAcceptedRound', ballot },
        { kind: 'appendOnPrefix', from, entries: incoming.entries },
      )
      return this.#reply(accepted(ballot, incoming.next), [...ops, ...this.#decideOps(incoming.decided)])
    }
    const entries = incoming.storableEntries(this.#core.log)
    if (entries.length > 0)
      ops.push({ kind: 'appendOnPrefix', from, entries }, ...this.#decideOps(incoming.decided))
    // During the write, an observer may promise a higher ballot, or adopt another log. Both drop this empty buffer.
    const placeholder = new IncomingRound(ballot)
    this.#incoming = placeholder
    const reply = this.#reply(behind(ballot, incoming.next), ops)
    incoming.startAt(from + entries.length)
    if (this.#incoming === placeholder) this.#incoming = incoming
    return reply
  }

  /**
   * Adds entries to the log of the leader. They are visible to {@link read} at once. Pass the reply to
   * {@link decide} like that of a follower. A later leader may drop the entries.
   *
   * If the call rejects, later calls reject too until its promise is awaited, so that no entry overtakes these.
   *
   * @param entries Each is the `data` of `Applier.encode`, or empty. Without any, the call only returns the
   *   leader's own reply, which also covers the entries that it has adopted.
   * @returns The kind `refused` unless the node leads `ballot`. Nothing is appended then.
   * @throws {OverloadedError} If the undecided entries would exceed `maxUndecidedBytes`. Nothing is appended.
   */
  append(ballot: Ballot, entries: readonly Uint8Array[]): Promise<AcceptedMessage | RefusedMessage> {
    try {
      return this.#append(ballot, entries)
    } catch (error) {
      return this.#undelivered.reject(error, true)
    }
  }

  #append(ballot: Ballot, entries: readonly Uint8Array[]): Promise<AcceptedMessage | RefusedMessage> {
    const bytes = this.#checkCall('append', () => {
      checkBallot('ballot', ballot)
      checkEntries('entries', entries, 'the `data` of applier.encode() in each')
      this.#checkIsEncoded(this.length, entries)
      return this.#checkFits(sizeOfEntries(entries))
    })
    const campaign = this.#leading(ballot)
    if (campaign === undefined) return this.#reply(this.#refusal(ballot))
    const { length, decided } = this
    if (entries.length === 0) return this.#reply(accepted(ballot, length))
    if (campaign.undecided?.next !== length) campaign.undecided = new UndecidedSize(this.#core.log, decided)
    // Load alone must not look like a failed write, so the appends behind an overloaded one are overloaded too.
    const followsOverload = this.#undelivered.errorOfEntries instanceof OverloadedError
    if (followsOverload || campaign.undecided.from(decided) + bytes > this.#maxUndecidedBytes)
      throw new OverloadedError(this.#maxUndecidedBytes, 'maxUndecidedBytes')
    this.#checkCall('append', () => this.#undelivered.checkEntries(this.name, 'append'))
    const reply = this.#reply(accepted(ballot, length + entries.length), [{ kind: 'appendEntries', entries }])
    if (campaign.undecided.next === length) campaign.undecided.add(entries)
    return reply
  }

  #checkFits(bytes: number): number {
    if (bytes <= this.#maxUndecidedBytes) return bytes
    const remedy = `Append less at a time${bytes <= maxLimitBytes ? ', or raise that limit' : ''}`
    const message = `Cannot append entries that count as ${bytes} bytes: maxUndecidedBytes is ${this.#maxUndecidedBytes}. ${remedy}`
    throw new InvalidArgumentError('entries', message)
  }

  /**
   * Decides the entries that a quorum has accepted, unless the node no longer leads `ballot`. It needs no flush.
   * The followers learn the result from the next message of {@link read}.
   *
   * @param replies The latest reply of each node, by its ID, including this node's. Only those of the kind
   *   `accepted` to `ballot` count.
   * @param quorum The number of nodes that must have an entry, usually a majority of all nodes. Each such quorum
   *   must share a node with each quorum of {@link adopt}.
   */
  decide<Node extends number | string>(
    ballot: Ballot,
    replies: ReadonlyMap<Node, PaxosMessage>,
    quorum: number,
  ): void {
    const lengths = this.#checkCall('decide', () => {
      checkLimit('quorum', quorum)
      return repliesTo(ballot, 'accepted', replies).map(([, { length }]) => length)
    })
    const upTo = lengths.sort((a, b) => b - a)[quorum - 1] ?? 0
    if (this.#leading(ballot) !== undefined) this.#write(this.#decideOps(upTo))
  }

  /**
   * Returns what to send to a node that needs trimmed entries, together with the bytes of `snapshots.open(id)`. If
   * no snapshot is intact, it returns `undefined`. Call `Applier.compact` then.
   *
   * @throws {ReadFailedError} If the disk has failed to read the only such snapshot. The call can be repeated.
   */
  newestSnapshot(): (PaxosSnapshotInfo & PaxosLeaderSnapshot) | undefined {
    const newest = this.#snapshotCalls.newest()
    return newest && { ...newest, ballot: this.promise }
  }

  /**
   * Receives a peer's snapshot, and makes the log start after it. It raises the promise to `info.ballot`, and leaves
   * the accepted round as it is. The next `Applier.apply` restores the snapshot. Everything is durable when the
   * promise resolves.
   *
   * Installations and compactions run one at a time, so abort a stalled transfer through `options.signal`.
   *
   * @param info The result of the peer's {@link newestSnapshot}. A higher `configId` in its `ballot` makes an empty
   *   store a member of that configuration.
   * @returns The installed snapshot, or `undefined` if the node has already decided all of its entries.
   * @throws {SnapshotError} With kind `corrupt` if `data` does not match `info.sha256`.
   * @throws {InvalidArgumentError} If `info` is of another configuration, and the store is not empty.
   */
  installSnapshot(
    info: PaxosLeaderSnapshot,
    data: ByteSource,
    options?: InstallSnapshotOptions,
  ): Promise<PaxosSnapshotInfo | undefined> {
    return this.#snapshotCalls.install(info, data, options, {
      check: (ballot) => {
        this.#assertStarted('installSnapshot')
        this.#checkConfiguration(ballot)
      },
      onInstalled: (upTo) => this.#watcher?.noteInstallation(upTo),
    })
  }

  /** Two configurations have different entries after the snapshot that joins them, so their logs must not mix. */
  #checkConfiguration({ configId }: Ballot): void {
    const own = this.promise.configId
    if (configId === own || (configId > own && this.length === 0)) return
    const message = `Cannot install a snapshot of configuration ${configId} in log "${this.name}", which belongs to configuration ${own}. Only a new store can join a configuration`
    throw new InvalidArgumentError('info.ballot', message)
  }

  /** @internal */
  attachApplier(watcher: AcceptorWatcher): AcceptorAccess {
    if (this.#watcher !== undefined) {
      const message = `Cannot open an Applier: log "${this.name}" has an Applier. Close it, and open the acceptor again`
      throw new InvalidArgumentError('storage', message)
    }
    const core = this.#core
    this.#watcher = watcher
    core.checkSnapshotData = watcher.checkSnapshot
    return {
      inSnapshotTurn: this.#snapshotCalls.inTurn,
      coveringSnapshot: () => core.coveringSnapshot(),
      recover: () => recoverPaxos(core, this.#snapshotCalls, {}),
      start: (applied) => {
        raiseDecidedIdx(core, applied)
        this.#isStarted = true
      },
      whenDurable: (upTo) => (upTo > core.log.durableIndex ? this.#whenDurable() : undefined),
    }
  }

  /** Flushes and closes the log and the snapshot store. `Applier.close` calls it. Idempotent. */
  close(): void {
    this.#incoming = undefined
    this.#core.end('close')
  }

  /**
   * Closes both stores without flushing, as after SIGKILL. If a write has failed, the lock can remain a little longer,
   * so reopen with backoff on `LogLockedError`.
   */
  abort(): void {
    this.#incoming = undefined
    this.#core.end('abort')
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  /** Runs the checks of a call that may write, and reports their refusal to the observer. */
  #checkCall<R>(operation: string, check: () => R): R {
    try {
      this.#assertStarted(operation)
      return check()
    } catch (error) {
      throw this.#core.engineLog.reportRejection(operation, error)
    }
  }

  #assertStarted(operation: string): void {
    if (this.#isStarted) return
    const message = `Cannot call ${operation}() on log "${this.name}" before it is recovered. Await Applier.open(acceptor, machine) first`
    throw new InvalidArgumentError('operation', message)
  }

  #checkIsEncoded(from: number, entries: readonly Uint8Array[]): void {
    for (const [offset, entry] of entries.entries()) this.#watcher?.checkEntry(from + offset, entry)
  }

  /**
   * Stages `ops`, and resolves to `reply` once they and all earlier writes are durable. Compute the reply first,
   * because an observer may call the acceptor during the write. A rejected write is thrown at once.
   *
   * Read nothing afterwards. If that read failed, the call would reject although it has taken effect.
   */
  #reply<Reply>(reply: Reply, ops: readonly Op[] = []): Promise<Reply> {
    this.#write(ops)
    return this.#whenDurable().then(() => reply)
  }

  #write(ops: readonly Op[]): void {
    const [first] = ops
    if (first === undefined) return
    const core = this.#core
    const operation = ops.length === 1 ? paxosOperationNames[first.kind] : paxosAtomicWriteName
    const isCommit = !ops.every(isDeferred)
    const { length } = this
    if (isCommit) this.#lastWrite = undefined
    core.write(operation, ops, { commit: 'background' })
    for (const op of ops)
      if (op.kind === 'setPromise' && !isSameBallot(op.ballot, this.#incoming?.ballot))
        this.#incoming = undefined
      else if ('entries' in op) this.#watcher?.noteEntries('from' in op ? op.from : length, op.entries)
    if (!isCommit) return
    const flushed = core.log.flush({ operation })
    this.#lastWrite = flushed
    flushed.catch(() => {
      if (this.#lastWrite === flushed) this.#lastWrite = undefined
    })
  }

  /** Waits for the last write if it can, because a new flush would also write the deferred decided index. */
  #whenDurable(): Promise<void> {
    const { log } = this.#core
    return log.hasPendingWrites ? (this.#lastWrite ?? log.flush()) : Promise.resolve()
  }

  #listensTo(ballot: Ballot): boolean {
    const { promise } = this
    return ballot.configId === promise.configId && compareBallots(ballot, promise) >= 0
  }

  #campaigning(ballot: Ballot): Campaign | undefined {
    return isSameBallot(ballot, this.#campaign?.ballot) && isSameBallot(ballot, this.promise)
      ? this.#campaign
      : undefined
  }

  #leading(ballot: Ballot): Campaign | undefined {
    return isSameBallot(ballot, this.#round) ? this.#campaigning(ballot) : undefined
  }

  #promiseOps(ballot: Ballot): Op[] {
    return isSameBallot(ballot, this.promise) ? [] : [{ kind: 'setPromise', ballot }]
  }

  #decideOps(index: number): Op[] {
    return index > this.decided ? [{ kind: 'setDecidedIdx', index }] : []
  }

  #refusal(ballot: Ballot): RefusedMessage {
    return { kind: 'refused', ballot: { ...ballot }, promise: this.promise }
  }
}

function accepted(ballot: Ballot, length: number): AcceptedMessage {
  return { kind: 'accepted', ballot: { ...ballot }, length }
}

function behind(ballot: Ballot, from: number): BehindMessage {
  return { kind: 'behind', ballot: { ...ballot }, from }
}

function maxUndecidedBytesOf({ maxUndecidedBytes = 64 * 2 ** 20 }: AcceptorOptions): number {
  checkLimit('maxUndecidedBytes', maxUndecidedBytes, maxLimitBytes)
  return maxUndecidedBytes
}
