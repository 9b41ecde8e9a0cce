// Runs the engine on a RaftStorage. The replicated state is the list of all commands.
// docs/production.md lists the rules that this node follows.
import { json } from 'node:stream/consumers'
import { CompactedError, createCborCodec, UnavailableError } from 'holdfast'
import { asEtcdRaftStorage, type EtcdRaftStorage, type LogId, type RaftStorage } from 'holdfast/raft'
import * as raft from './engine.ts'

/** A command, or `null` in the entry with which a leader begins its term. */
export type EntryData = string | null
export const codec = createCborCodec<EntryData>()

/** The request may succeed on the next leader. Do not retry at once after any other error. */
export class NotLeaderError extends Error {}

/** A quota for the state as JSON, so that a snapshot fits into a string. */
const maxStateBytes = 200_000_000
const overQuota = () => new RangeError(`The state would exceed its quota of ${maxStateBytes} bytes`)
/** One `save` may carry all pending commands, so they must stay within the limits of the log and of the engine. */
const maxPending = { bytes: 250_000_000, count: 50_000 }
const sizeOf = (commands: readonly string[]) =>
  commands.reduce((bytes, command) => bytes + Buffer.byteLength(JSON.stringify(command)) + 1, 0)
/** The log's table of terms grows with each election, and only a purge shortens it. */
const snapshotAfterTerms = 100

interface NodeOptions {
  readonly id: number
  readonly ids: readonly number[]
  /** Opened with {@link codec}. */
  readonly storage: RaftStorage<EntryData>
  readonly send: (to: number, message: raft.Message) => void
  readonly onFailed: (error: Error) => void
  readonly snapshotAfterEntries?: number
  /** Runs the writing of a snapshot. With many groups, pass one that limits how many run at once. */
  readonly limitSnapshots?: <T>(write: () => Promise<T>) => Promise<T>
}

/**
 * Starts a node from what `storage` holds. After an error, it sends nothing more and calls `onFailed`. The
 * caller must then close the store, reopen it and start a new node.
 */
export async function startNode(options: NodeOptions) {
  const { id, ids, storage, send, onFailed, snapshotAfterEntries = 10_000 } = options
  const { limitSnapshots = (write) => write() } = options
  const recovery = await storage.recover()
  const confState = new raft.ConfState({ voters: ids.map(String) })
  let commands = recovery.snapshot
    ? ((await json(storage.snapshots.open(recovery.snapshot.id))) as string[])
    : []
  let applied = recovery.applied
  // The newest snapshot. The engine sends it as one message, and asks for it synchronously.
  let image = new raft.Snapshot({ data: [...commands], metadata: { ...applied, confState } })
  const config = new raft.RaftConfig({
    id: `${id}`,
    storage: toEngineStorage(asEtcdRaftStorage(storage, recovery), confState, () => image),
    applied: applied.index,
    electionTick: 10,
    heartbeatTick: 1,
    // A follower that was cut off must not depose the leader, and a leader that is cut off must step down.
    preVote: true,
    checkQuorum: true,
    maxSizePerMsg: 1_000_000,
    maxInflightMsgs: 16,
  })
  const engine = raft.RawNode.NewRawNode(config)
  const proposals = new Set<LogId & { resolve(): void; reject(error: Error): void }>()
  const reads = new Map<
    string,
    { index?: number; resolve(commands: string[]): void; reject(error: Error): void }
  >()
  let readCount = 0
  let stateBytes = sizeOf(commands)
  let pendingBytes = 0
  let compaction: Promise<void> | undefined
  let isBusy = false
  let isStopped = false

  /** Gives the engine an input. Inputs that arrive during a flush share the next one. */
  async function input(give: () => void) {
    if (isStopped) return
    try {
      give()
      if (isBusy) return
      isBusy = true
      while (!isStopped && engine.hasReady()) await handleReady(engine.ready())
      isBusy = false
    } catch (error) {
      fail(error)
    }
  }

  /** Never retry a write: the engine's memory is already ahead of the store. */
  function fail(error: unknown) {
    if (isStopped) return
    stop()
    onFailed(error as Error)
  }

  async function handleReady(ready: raft.Ready) {
    const received = ready.snapshot.isEmptySnap() ? undefined : ready.snapshot
    await persist(ready, received)
    if (isStopped) return
    ready.messages.forEach(transmit)
    if (received) [image, commands, applied] = [received, [...received.data], received.metadata]
    if (received) stateBytes = sizeOf(commands)
    ready.committedEntries.forEach(apply)
    if (!isLeader()) rejectProposals('is no longer the leader')
    settleReads(ready)
    engine.advance(ready)
    // Do not await the compaction, because this loop also sends the heartbeats.
    if (compaction === undefined && isSnapshotDue()) compaction = limitSnapshots(compact).catch(fail)
  }

  /** Publishes a leader's snapshot, and then saves its position with the vote and the entries in one write. */
  async function persist({ hardState, entries }: raft.Ready, received: raft.Snapshot | undefined) {
    const { term, vote, commit } = hardState
    const saved = term === 0 ? undefined : { currentTerm: term, votedFor: vote || undefined }
    // With its term saved, a snapshot that a crash leaves behind is installed by the next recovery.
    // It must wait for a local snapshot, because two at the same time would need room for three.
    if (received) await Promise.all([storage.save({ hardState: saved }), compaction])
    const snapshot = received && (await limitSnapshots(() => writeSnapshot(received, 'install')))
    await storage.save({
      hardState: saved && { ...saved, commit },
      snapshot,
      entries: entries.map(({ index, term, data }) => ({ index, term, kind: 'command', data })),
    })
  }

  /** Every node refuses the same commands, because the quota depends only on the state. */
  function apply(entry: LogId & { data: EntryData }) {
    const added = entry.data === null ? [] : [entry.data]
    const bytes = stateBytes + sizeOf(added)
    const fits = bytes <= maxStateBytes
    if (fits) {
      commands.push(...added)
      stateBytes = bytes
    }
    applied = entry
    settleProposals(entry, fits)
  }

  function isSnapshotDue() {
    const { index, term } = image.metadata
    return applied.index - index >= snapshotAfterEntries || applied.term - term >= snapshotAfterTerms
  }

  async function compact() {
    const { index, term } = applied
    const next = new raft.Snapshot({ data: [...commands], metadata: { index, term, confState } })
    await writeSnapshot(next, 'create')
    image = next
    compaction = undefined
  }

  /**
   * Deletes all but the newest intact snapshot, so that the disk never holds three. The log keeps the entries after
   * that one, so that recovery can fall back on it, and a follower that is a little behind needs no snapshot.
   */
  async function makeRoom() {
    const { info, unusable } = await storage.snapshots.latestUsable()
    if (info === undefined) return
    for (const corrupt of unusable) await storage.snapshots.remove(corrupt.id)
    storage.log.purge(info)
    await storage.snapshots.retain(1)
  }

  async function writeSnapshot(
    { data, metadata: { index, term } }: raft.Snapshot,
    operation: 'create' | 'install',
  ) {
    if (isStopped) throw new Error(`Node ${id} has stopped`)
    await makeRoom()
    // JSON.stringify blocks. Write a state of more than a few megabytes in chunks, with `pipeline`.
    return await storage.snapshots.create({ index, term }, { operation }).end(JSON.stringify(data)).finish()
  }

  function transmit(message: raft.Message) {
    send(Number(message.to), message)
    // If the snapshot is lost, the follower rejects the next entries, and the engine sends it again.
    if (message.type === raft.MessageType.MsgSnap)
      engine.reportSnapshot(message.to, raft.SnapshotStatus.SnapshotFinish)
  }

  /** Resolves once the command is committed and applied. After a `NotLeaderError`, it may still be. */
  async function propose(command: string) {
    if (!isLeader()) throw new NotLeaderError(`Node ${id} is not the leader`)
    // Refuse here whatever a `save` or a snapshot would refuse. Later, that error would stop the node.
    if (typeof command !== 'string') throw new TypeError('A command must be a string')
    codec.encode(command)
    const bytes = sizeOf([command])
    if (stateBytes + bytes > maxStateBytes) throw overQuota()
    if (pendingBytes + bytes > maxPending.bytes || proposals.size >= maxPending.count)
      throw new RangeError('The pending commands would exceed their limit')
    pendingBytes += bytes
    const { term, raftLog } = engine.raft
    await new Promise<void>((resolve, reject) => {
      proposals.add({ index: raftLog.lastIndex() + 1, term, resolve, reject })
      void input(() => engine.propose(command))
    }).finally(() => {
      pendingBytes -= bytes
    })
  }

  function settleProposals({ index, term }: LogId, fits: boolean) {
    for (const proposal of proposals) {
      if (proposal.term < term) proposal.reject(new NotLeaderError(`Node ${id} is no longer the leader`))
      else if (proposal.term > term || proposal.index !== index) break
      else if (fits) proposal.resolve()
      else proposal.reject(overQuota())
      proposals.delete(proposal)
    }
  }

  function rejectProposals(why: string) {
    for (const { reject } of proposals) reject(new NotLeaderError(`Node ${id} ${why}`))
    proposals.clear()
  }

  /** Resolves once a quorum has confirmed this leader, and it has applied all that was committed (ReadIndex). */
  function read() {
    return new Promise<string[]>((resolve, reject) => {
      if (!isLeader()) throw new NotLeaderError(`Node ${id} is not the leader`)
      const key = `${++readCount}`
      reads.set(key, { resolve, reject })
      void input(() => engine.readIndex(key))
    })
  }

  function settleReads({ readStates }: raft.Ready) {
    for (const [key, read] of reads) {
      const confirmed = readStates.find(({ requestCtx }) => requestCtx === key)
      if (confirmed) read.index = confirmed.index
      if (read.index !== undefined && read.index <= applied.index) read.resolve([...commands])
      else if (!isLeader()) read.reject(new NotLeaderError(`Node ${id} is no longer the leader`))
      else continue
      reads.delete(key)
    }
  }

  function stop() {
    isStopped = true
    rejectProposals('has stopped')
    for (const { reject } of reads.values()) reject(new NotLeaderError(`Node ${id} has stopped`))
  }

  const isLeader = () => !isStopped && engine.raft.state === raft.StateType.StateLeader
  return {
    propose,
    read,
    tick: () => input(() => engine.tick()),
    receive: (message: raft.Message) => input(() => engine.step(new raft.Message(message))),
    status: () => ({ isLeader: isLeader(), term: engine.raft.term, applied: commands }),
    close: stop,
  }
}

/** The engine follows Go, so it expects pairs of a result and an error. */
function toEngineStorage(
  etcd: EtcdRaftStorage<EntryData, unknown>,
  confState: raft.ConfState,
  snapshot: () => raft.Snapshot,
): raft.Storage {
  const attempt = <T>(empty: T, read: () => T): [T, Error | null] => {
    try {
      return [read(), null]
    } catch (error) {
      if (error instanceof CompactedError) return [empty, new raft.ErrCompacted()]
      if (error instanceof UnavailableError) return [empty, new raft.ErrUnavailable()]
      throw error
    }
  }
  const { hardState } = etcd.initialState()
  const vote = `${hardState.vote || ''}`
  return {
    InitialState: () => [new raft.HardState({ ...hardState, vote }), confState, null],
    Entries: (...range) => attempt([], () => etcd.entries(...range).map((entry) => new raft.Entry(entry))),
    Term: (index) => attempt(0, () => etcd.term(index)),
    FirstIndex: () => [etcd.firstIndex(), null],
    LastIndex: () => [etcd.lastIndex(), null],
    Snapshot: () => [snapshot(), null],
  }
}
