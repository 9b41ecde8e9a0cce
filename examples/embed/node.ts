// Runs the engine on a RaftStorage. The replicated state is the list of all commands.
import { json } from 'node:stream/consumers'
import { CompactedError, UnavailableError } from 'holdfast'
import { asEtcdRaftStorage, type EtcdRaftStorage, type LogId, type RaftStorage } from 'holdfast/raft'
import * as raft from './engine.ts'

/** A command, or `null` in the entry with which a leader begins its term. */
export type EntryData = string | null

interface NodeOptions {
  readonly id: number
  readonly ids: readonly number[]
  readonly storage: RaftStorage<EntryData>
  readonly send: (to: number, message: raft.Message) => void
  readonly onFailed: (error: Error) => void
  readonly snapshotAfterEntries?: number
}

/**
 * Starts a node from what `storage` holds. After an error, it sends nothing more and calls `onFailed`. The
 * caller must then close the store, reopen it and start a new node.
 */
export async function startNode(options: NodeOptions) {
  const { id, ids, storage, send, onFailed, snapshotAfterEntries = 10_000 } = options
  const recovery = await storage.recover()
  const confState = new raft.ConfState({ voters: ids.map(String) })
  let commands = recovery.snapshot
    ? ((await json(storage.snapshots.open(recovery.snapshot.id))) as string[])
    : []
  let applied = recovery.applied
  // The engine sends a snapshot as one message, and asks for it synchronously.
  let image = new raft.Snapshot({ data: [...commands], metadata: { ...applied, confState } })
  const config = new raft.RaftConfig({
    id: `${id}`,
    storage: toEngineStorage(asEtcdRaftStorage(storage, recovery), confState, () => image),
    applied: applied.index,
    electionTick: 10,
    heartbeatTick: 1,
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
      // Never retry a write: the engine's memory is already ahead of the store.
      if (isStopped) return
      stop()
      onFailed(error as Error)
    }
  }

  async function handleReady(ready: raft.Ready) {
    const received = ready.snapshot.isEmptySnap() ? undefined : ready.snapshot
    await persist(ready, received)
    if (isStopped) return
    ready.messages.forEach(transmit)
    if (received) [image, commands, applied] = [received, [...received.data], received.metadata]
    for (const entry of ready.committedEntries) {
      if (entry.data !== null) commands.push(entry.data)
      applied = entry
      settleProposals(entry)
    }
    settleReads(ready)
    engine.advance(ready)
    if (applied.index - image.metadata.index >= snapshotAfterEntries) await compact()
  }

  /** Publishes a leader's snapshot, and then saves its position with the vote and the entries in one write. */
  async function persist({ hardState, entries }: raft.Ready, received: raft.Snapshot | undefined) {
    const { term, vote, commit } = hardState
    const snapshot = received && (await writeSnapshot(received, 'install'))
    await storage.save({
      hardState: term === 0 ? undefined : { currentTerm: term, votedFor: vote || undefined, commit },
      snapshot,
      entries: entries.map(({ index, term, data }) => ({ index, term, kind: 'command', data })),
    })
  }

  async function compact() {
    const { index, term } = applied
    const next = new raft.Snapshot({ data: [...commands], metadata: { index, term, confState } })
    await writeSnapshot(next, 'create')
    image = next
    storage.log.purge({ index, term })
    await storage.snapshots.retain(2)
  }

  function writeSnapshot(
    { data, metadata: { index, term } }: raft.Snapshot,
    operation: 'create' | 'install',
  ) {
    return storage.snapshots.create({ index, term }, { operation }).end(JSON.stringify(data)).finish()
  }

  function transmit(message: raft.Message) {
    send(Number(message.to), message)
    // If the snapshot is lost, the follower rejects the next entries, and the engine sends it again.
    if (message.type === raft.MessageType.MsgSnap)
      engine.reportSnapshot(message.to, raft.SnapshotStatus.SnapshotFinish)
  }

  /** Resolves once the command is committed and applied. After a rejection, it may still be. */
  function propose(command: string) {
    return new Promise<void>((resolve, reject) => {
      if (!isLeader()) throw new Error(`Node ${id} is not the leader`)
      const { term, raftLog } = engine.raft
      proposals.add({ index: raftLog.lastIndex() + 1, term, resolve, reject })
      void input(() => engine.propose(command))
    })
  }

  function settleProposals({ index, term }: LogId) {
    for (const proposal of proposals) {
      if (proposal.term === term && proposal.index === index) proposal.resolve()
      else if (proposal.term < term) proposal.reject(new Error(`Node ${id} is no longer the leader`))
      else continue
      proposals.delete(proposal)
    }
  }

  /** Resolves once a quorum has confirmed this leader, and it has applied all that was committed (ReadIndex). */
  function read() {
    return new Promise<string[]>((resolve, reject) => {
      if (!isLeader()) throw new Error(`Node ${id} is not the leader`)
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
      else if (!isLeader()) read.reject(new Error(`Node ${id} is no longer the leader`))
      else continue
      reads.delete(key)
    }
  }

  function stop() {
    isStopped = true
    for (const { reject } of [...proposals, ...reads.values()]) reject(new Error(`Node ${id} has stopped`))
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
