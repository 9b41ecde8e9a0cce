// Runs the engine and any state machine on a RaftStorage. docs/production.md lists the rules that this node
// follows.
import { buffer } from 'node:stream/consumers'
import { asEtcdRaftStorage, type LogId, type RaftStorage, type SnapshotInfo } from 'holdfast/raft'
import { Applier, type StateMachine } from 'holdfast/state-machine'
import * as raft from './engine.ts'

/** The request may succeed on the next leader. Do not retry at once after any other error. */
export class NotLeaderError extends Error {}

/**
 * A leader sends no heartbeat while it takes in a burst, and the engine copies its pending entries for each
 * new one.
 */
const maxPending = { bytes: 4 * 2 ** 20, count: 1_000 }
/** A compaction may keep failing, so the lack of a snapshot does not start one on every heartbeat. */
const retryAfterTicks = 50

interface NodeOptions<C, R> {
  readonly id: number
  readonly ids: readonly number[]
  readonly storage: RaftStorage
  /** The engine sends a snapshot as one message, so limit the size of the state. */
  readonly machine: StateMachine<C, R>
  readonly send: (to: number, message: raft.Message) => void
  readonly onFailed: (error: Error) => void
  /**
   * Receives the error of a snapshot that could not be taken or sent. The node goes on, and tries again
   * later.
   */
  readonly onWarning: (error: Error) => void
  /** As in `Applier.open`. */
  readonly minCompactionBytes?: number
  /**
   * Runs the writing or reading of a snapshot. With many groups, pass one that limits how many run at once.
   */
  readonly limitSnapshots?: <T>(run: () => Promise<T>) => Promise<T>
}

/** A proposal or a read. A read has an `index` once a quorum has confirmed it. */
interface Request<R> {
  readonly term: number
  index?: number
  /** The commit index when the node lost the leadership. The request may be among the entries up to there. */
  lostAt?: number
  resolve(result?: R): void
  reject(error: Error): void
}

/**
 * Starts a node from what `storage` holds. After an error, it sends nothing more and calls `onFailed`. The
 * caller must then close the node, which closes the storage and the machine, and start a new one.
 */
export async function startNode<C, R>(options: NodeOptions<C, R>) {
  const { id, ids, storage, machine, send, onFailed, onWarning } = options
  const { minCompactionBytes, limitSnapshots = (run) => run() } = options
  const { applier, recovery } = await Applier.open(storage, machine, { minCompactionBytes })
  const engine = raft.createEngine(
    id,
    ids,
    asEtcdRaftStorage(storage, recovery),
    recovery.applied.index,
    () => {
      lacksSnapshot = true
    },
  )
  const requests = new Map<string, Request<R>>()
  let readCount = 0
  let pendingBytes = 0
  /**
   * A follower needs a snapshot, and none is intact. Without that follower, there may be no quorum to add
   * entries.
   */
  let lacksSnapshot = false
  let ticksSinceCompaction = retryAfterTicks
  /** Also true while a compaction waits for `limitSnapshots`, of which the applier knows nothing. */
  let isCompacting = false
  let committed: LogId = recovery.applied
  /** `applier.applied` moves on during a call of `apply`, before its results have been delivered. */
  let answeredIndex = applier.applied.index
  let isApplying = false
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
      fail(error as Error)
    }
  }

  /** Never retry a write: the engine's memory is already ahead of the store. */
  function fail(error: Error) {
    if (isStopped) return
    stop()
    onFailed(error)
  }

  async function handleReady(ready: raft.Ready) {
    const received = ready.snapshot.isEmptySnap() ? undefined : ready.snapshot
    await persist(ready, received)
    if (isStopped) return
    ready.messages.forEach(transmit)
    committed = ready.committedEntries.at(-1) ?? received?.metadata ?? committed
    // This loop sends the heartbeats, so it awaits neither a compaction nor `apply`, which a snapshot can block.
    apply().catch(fail)
    for (const { requestCtx, index } of ready.readStates) {
      const read = requests.get(requestCtx)
      if (read) read.index = index
    }
    settleRequests()
    engine.advance(ready)
    if (lacksSnapshot && ticksSinceCompaction >= retryAfterTicks) void compact()
  }

  /** One call at a time, so that a machine that is slow gets large batches, and catches up. */
  async function apply() {
    if (isApplying) return
    isApplying = true
    while (answeredIndex < committed.index) {
      for (const { id, result } of await applier.apply(committed)) requests.get(id)?.resolve(result)
      answeredIndex = applier.applied.index
      settleRequests()
      if (applier.isCompactionDue()) void compact()
    }
    isApplying = false
  }

  /** If this fails, the node stops before it has acknowledged anything. */
  async function persist({ hardState, entries }: raft.Ready, received: raft.Snapshot | undefined) {
    if (received) await limitSnapshots(() => storage.installSnapshot(received.data.info, received.data.bytes))
    const { term, vote, commit } = hardState
    await storage.save({
      hardState: term === 0 ? undefined : { currentTerm: term, votedFor: vote || undefined, commit },
      entries: entries.map(raft.toStoredEntry),
    })
  }

  /**
   * All nodes compact at the same entry, so if a rejection stopped this one, it would probably stop them all.
   */
  async function compact() {
    if (isCompacting) return
    isCompacting = true
    await limitSnapshots(() => applier.compact()).catch(warn)
    lacksSnapshot = false
    ticksSinceCompaction = 0
    isCompacting = false
  }

  function transmit(message: raft.Message) {
    if (message.type === raft.MessageType.MsgSnap) void sendSnapshot(message)
    else send(Number(message.to), message)
  }

  async function sendSnapshot(message: raft.Message) {
    const info: SnapshotInfo = message.snapshot.data
    try {
      message.snapshot.data = {
        info,
        bytes: await limitSnapshots(() => buffer(storage.snapshots.open(info.id))),
      }
      if (!isStopped) send(Number(message.to), message)
    } catch (error) {
      warn(error as Error)
    }
    // If the snapshot does not arrive, the follower rejects the next entries, and the engine sends it again.
    await input(() => engine.reportSnapshot(message.to, raft.SnapshotStatus.SnapshotFinish))
  }

  /**
   * Resolves to the result once the command is committed and applied. After a `NotLeaderError`, it may still
   * be.
   */
  async function propose(command: C) {
    const { id, data } = applier.encode(command)
    return (await request(id, data.length, () => engine.propose(raft.toEngineData(data)))) as R
  }

  /**
   * Resolves once the machine has all that was committed before the call, so that a read is linearizable
   * (ReadIndex).
   */
  async function readBarrier() {
    const key = `read ${++readCount}`
    await request(key, 0, () => engine.readIndex(key))
  }

  async function request(key: string, bytes: number, give: () => void) {
    if (!isLeader()) throw new NotLeaderError(`Node ${id} is not the leader`)
    if (requests.size >= maxPending.count || pendingBytes + bytes > maxPending.bytes)
      throw new RangeError('The pending requests would exceed their limit')
    pendingBytes += bytes
    return await new Promise<R | undefined>((resolve, reject) => {
      requests.set(key, { term: engine.raft.term, resolve, reject })
      void input(give)
    }).finally(() => {
      requests.delete(key)
      pendingBytes -= bytes
    })
  }

  function settleRequests() {
    for (const request of requests.values()) {
      if (!isLeader() || request.term !== engine.raft.term) request.lostAt ??= committed.index
      if (request.index !== undefined && request.index <= answeredIndex) request.resolve()
      else if (request.lostAt !== undefined && request.lostAt <= answeredIndex)
        request.reject(new NotLeaderError(`Node ${id} is no longer the leader`))
    }
  }

  function stop() {
    isStopped = true
    for (const { reject } of requests.values()) reject(new NotLeaderError(`Node ${id} has stopped`))
  }

  const warn = (error: Error) => isStopped || onWarning(error)
  const isLeader = () => !isStopped && engine.raft.state === raft.StateType.StateLeader
  return {
    propose,
    readBarrier,
    now: () => applier.now(),
    tick() {
      ticksSinceCompaction += 1
      return input(() => engine.tick())
    },
    receive: (message: raft.Message) => input(() => engine.step(new raft.Message(message))),
    status: () => ({ isLeader: isLeader(), term: engine.raft.term }),
    close() {
      stop()
      return applier.close()
    },
  }
}

export type RaftNode<C, R> = Awaited<ReturnType<typeof startNode<C, R>>>
