/**
 * A small Multi-Paxos engine that writes the accept rule itself, on `PaxosStorage`. It can therefore have the bugs
 * that an `Acceptor` rules out. Its messages have no size limit, and its log is never trimmed.
 */
import {
  type Ballot,
  compareBallots,
  type PaxosOp,
  type PaxosStorage,
  zeroBallot,
} from '../../src/api/paxos.ts'

/** The sender's log from the index `from` to its end. */
interface Suffix<T> {
  readonly from: number
  readonly entries: readonly T[]
}

type Promised<T> = { kind: 'promise'; ballot: Ballot; round: Ballot } & Suffix<T>
type Accept<T> = { kind: 'accept'; ballot: Ballot; decided: number } & Suffix<T>

export type Message<T> =
  /** A candidate asks for a promise, and for the entries from `from` on. */
  | { kind: 'prepare'; ballot: Ballot; from: number }
  | Promised<T>
  | Accept<T>
  | { kind: 'accepted'; ballot: Ballot; length: number }
  /** A follower cannot use an `accept`, because it needs the entries from `from` on. */
  | { kind: 'behind'; ballot: Ballot; from: number }

interface EngineOptions<T> {
  readonly id: number
  readonly ids: readonly number[]
  /** A recovered storage. */
  readonly storage: PaxosStorage<T>
  /** May lose, repeat and reorder messages. A node also sends messages to itself. */
  readonly send: (to: number, message: Message<T>) => void
  /** Called when further entries may be both decided and durable. */
  readonly onProgress: () => void
}

/** What the leader knows about a node. */
interface Peer {
  /** The index from which to send next. It advances before the entries are acknowledged. */
  next: number
  accepted: number
}

const heartbeatMs = 200

/**
 * Starts the engine, which runs until its process ends. A failed write becomes an unhandled rejection, which ends
 * the process: the next one starts from what the storage holds.
 */
export function startEngine<T>({ id, ids, storage, send, onProgress }: EngineOptions<T>) {
  const quorum = Math.floor(ids.length / 2) + 1
  const promise = () => storage.getPromise() ?? zeroBallot
  const round = () => storage.getAcceptedRound() ?? zeroBallot
  const isCurrent = (ballot: Ballot) => compareBallots(ballot, promise()) === 0
  let campaign: { ballot: Ballot; promises: Map<number, Promised<T>> } | undefined
  let reign: { ballot: Ballot; peers: Map<number, Peer> } | undefined
  let outbox: [to: number, message: Message<T>][] = []
  const election = setTimeout(() => step(prepare), 600 + 900 * Math.random())
  setInterval(() => step(replicate), heartbeatMs)

  /** Runs `work`, and sends its messages once all that they claim is durable. */
  async function step(work: () => void): Promise<void> {
    const messages: typeof outbox = []
    outbox = messages
    const durable = storage.batch(work)
    await durable
    for (const [to, message] of messages) send(to, message)
    onProgress()
  }

  const post = (to: number, message: Message<T>) => outbox.push([to, message])
  const leading = () => (reign && isCurrent(reign.ballot) ? reign : undefined)

  function handle(message: Message<T>, sender: number): void {
    const { ballot } = message
    if (compareBallots(ballot, promise()) < 0) return
    if (!isCurrent(ballot)) storage.setPromise(ballot)
    if (message.kind === 'prepare') onPrepare(ballot, message.from, sender)
    if (message.kind === 'promise') onPromise(message, sender)
    if (message.kind === 'accept') onAccept(message, sender)
    const peer = leading()?.peers.get(sender)
    if (peer && message.kind === 'accepted') onAccepted(peer, message.length)
    if (peer && message.kind === 'behind') peer.next = message.from
  }

  // Phase 1: a candidate collects promises, and adopts the best log among them.

  function prepare(): void {
    election.refresh()
    const ballot = { ...zeroBallot, n: promise().n + 1, pid: id }
    storage.setPromise(ballot)
    campaign = { ballot, promises: new Map() }
    for (const to of ids) post(to, { kind: 'prepare', ballot, from: storage.getDecidedIdx() })
  }

  function onPrepare(ballot: Ballot, wanted: number, candidate: number): void {
    election.refresh()
    const from = Math.min(wanted, storage.nextIndex)
    post(candidate, { kind: 'promise', ballot, round: round(), from, entries: storage.getSuffix(from) })
  }

  function onPromise(message: Promised<T>, sender: number): void {
    if (campaign === undefined || !isCurrent(campaign.ballot)) return
    const { ballot, promises } = campaign
    if (promises.set(sender, message).size < quorum) return
    // Every entry that a quorum may have chosen is in the longest log of the latest round.
    const best = [...promises.values()].reduce((a, b) =>
      (compareBallots(b.round, a.round) || endOf(b) - endOf(a)) > 0 ? b : a,
    )
    beginRound(ballot, best)
    const peers = ids.map((to) => [to, { next: storage.nextIndex, accepted: 0 }] as const)
    campaign = undefined
    reign = { ballot, peers: new Map(peers) }
    replicate()
  }

  /** Replaces all undecided entries. The round and its entries are one write, because a crash must not part them. */
  function beginRound(ballot: Ballot, suffix: Suffix<T>): void {
    const from = storage.getDecidedIdx()
    const ops: PaxosOp<T, unknown>[] = [
      { kind: 'setAcceptedRound', ballot },
      { kind: 'appendOnPrefix', from, entries: suffix.entries.slice(from - suffix.from) },
    ]
    storage.writeAtomically(ops)
  }

  // Phase 2: the leader replicates its log, and decides what a quorum has accepted.

  function replicate(): void {
    for (const [to, peer] of leading()?.peers ?? []) {
      const from = peer.next
      const entries = storage.getSuffix(from)
      post(to, { kind: 'accept', ballot: promise(), decided: storage.getDecidedIdx(), from, entries })
      peer.next = storage.nextIndex
    }
  }

  function onAccept(message: Accept<T>, leader: number): void {
    const { ballot, from, entries } = message
    election.refresh()
    // In a new round, only the decided entries are known to agree with the leader's.
    const isNewRound = compareBallots(ballot, round()) > 0
    const agreed = isNewRound ? storage.getDecidedIdx() : storage.nextIndex
    if (from > agreed) {
      post(leader, { kind: 'behind', ballot, from: agreed })
      return
    }
    if (isNewRound) beginRound(ballot, message)
    // A message can be repeated or late, so skip the entries that the log already has.
    else if (endOf(message) > agreed) storage.appendEntries(entries.slice(agreed - from))
    decide(Math.min(message.decided, storage.nextIndex))
    post(leader, { kind: 'accepted', ballot, length: storage.nextIndex })
  }

  function onAccepted(peer: Peer, length: number): void {
    peer.accepted = Math.max(peer.accepted, length)
    const lengths = [...(reign?.peers.values() ?? [])].map(({ accepted }) => accepted)
    decide(lengths.sort((a, b) => b - a)[quorum - 1] ?? 0)
  }

  function decide(index: number): void {
    if (index > storage.getDecidedIdx()) storage.setDecidedIdx(index)
  }

  return {
    receive: (message: Message<T>, sender: number) => void step(() => handle(message, sender)),
    /** Appends `entry` to the log of the leader. A later leader may drop it. */
    propose(entry: T): void {
      if (leading() === undefined) throw new Error(`Node ${id} is not the leader`)
      void step(() => {
        storage.appendEntry(entry)
        replicate()
      })
    },
    status: () => ({ isLeader: leading() !== undefined, term: promise() }),
  }
}

const endOf = ({ from, entries }: Suffix<unknown>) => from + entries.length
