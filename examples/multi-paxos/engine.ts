// A small Multi-Paxos engine, with one ballot for the whole log, as in "sequence Paxos". The acceptor decides what
// is stored and what is answered, so the engine only has the timers, and says who gets which message. It knows
// nothing about the state machine: node.ts connects the two.
import type { HoldfastError } from 'holdfast'
import {
  type AcceptedMessage,
  type Acceptor,
  type Ballot,
  compareBallots,
  type EntriesMessage,
  type MessageLimit,
  type PaxosMessage,
} from 'holdfast/paxos'

export interface EngineOptions {
  readonly id: number
  readonly ids: readonly number[]
  /** Its applier must be open. */
  readonly acceptor: Acceptor
  /** The size of a message. Default: 10,000 entries and 1 MiB. */
  readonly limit?: MessageLimit
  /** May lose, repeat and reorder messages. A node also sends messages to itself. */
  readonly send: (to: number, message: PaxosMessage) => void
  /** Called for a node that needs trimmed entries, and again a second later if it still does. */
  readonly sendSnapshot: (to: number) => Promise<void>
  /** Called when further entries may be decided. */
  readonly onProgress: () => void
}

const heartbeatMs = 200
const snapshotRetryMs = 1000
/** It is drawn anew each time, so that no node is always the first to campaign. */
const nextElectionAt = () => performance.now() + 600 + 900 * Math.random()

/**
 * Starts the engine, which runs until its process ends. A failed write becomes an unhandled rejection, which ends
 * the process: the next one starts from what the acceptor holds.
 */
export function startEngine({ id, ids, acceptor, limit, send, sendSnapshot, onProgress }: EngineOptions) {
  const quorum = Math.floor(ids.length / 2) + 1
  const peers = ids.filter((peer) => peer !== id)
  // The replies to this node's last campaign, by their sender.
  const promises = new Map<number, PaxosMessage>()
  const acceptances = new Map<number, PaxosMessage>()
  /** The index that each node gets next. It advances before the entries are acknowledged. */
  const next = new Map<number, number>()
  const nextSnapshotAt = new Map<number, number>()
  const doneInThisBeat = new Set<string>()
  let electionAt = nextElectionAt()
  setInterval(heartbeat, heartbeatMs)

  const isCurrent = (ballot: Ballot) => compareBallots(ballot, acceptor.promise) === 0

  function heartbeat() {
    doneInThisBeat.clear()
    // An append without entries renews the leader's own reply, which an older one may have overtaken.
    if (acceptor.isLeader) void append([])
    else if (performance.now() >= electionAt) void campaign()
    else pull()
  }

  function oncePerBeat(key: string, action: () => void) {
    if (!doneInThisBeat.has(key)) action()
    doneInThisBeat.add(key)
  }

  async function receive(message: PaxosMessage, sender: number) {
    const { kind, ballot } = message
    if (kind === 'prepare') await onPrepare(ballot, sender)
    else if (kind === 'entries') await onEntries(message, sender)
    // A leader or a candidate gives up by promising the higher ballot.
    else if (kind === 'refused') await acceptor.prepare(message.promise)
    else if (!isCurrent(ballot)) return
    else if (kind === 'accepted') onAccepted(message, sender)
    else if (kind === 'promised') {
      promises.set(sender, message)
      pull()
    }
    // A node that has restarted asks for lower entries than before, so obey every index. But if each duplicate
    // were answered, each would start its own stream of the same entries.
    else oncePerBeat(`${sender} is behind ${message.from}`, () => sendEntries(sender, message.from))
  }

  // Phase 1: a candidate collects promises, and pulls the best log among them.

  async function campaign() {
    electionAt = nextElectionAt()
    for (const map of [promises, acceptances, next]) map.clear()
    const { ballot } = await acceptor.campaign(id)
    sendPrepare(ballot)
  }

  function sendPrepare(ballot: Ballot) {
    for (const to of ids) send(to, { kind: 'prepare', ballot })
  }

  async function onPrepare(ballot: Ballot, candidate: number) {
    const reply = await acceptor.prepare(ballot)
    if (reply.kind === 'promised') electionAt = nextElectionAt()
    send(candidate, reply)
  }

  /** Asks for the best log. It does nothing unless this node is a candidate that has a quorum. */
  function pull() {
    const best = acceptor.adopt(acceptor.promise, promises, quorum)
    if (best) send(best.source, best.request)
  }

  /** Takes entries from the leader, or as a candidate from the node with the best log. */
  async function onEntries(message: EntriesMessage, sender: number) {
    const { ballot, round, entries } = message
    const isFromLeader = compareBallots(round, ballot) === 0
    const reply = await acceptor.accept(message)
    onProgress()
    // Once the whole log has arrived, a candidate is the leader.
    if (reply.kind === 'accepted' && acceptor.isLeader) return void append([])
    send(sender, reply)
    if (reply.kind === 'refused') return
    if (isFromLeader) electionAt = nextElectionAt()
    // A long pull must not be interrupted by the next election. One that makes no progress must be.
    else if (entries.length > 0) oncePerBeat('prepare', () => sendPrepare(ballot))
  }

  // Phase 2: the leader replicates its log, and decides what a quorum has accepted.

  /** Resolves once `entry` is in the leader's log, from which a later leader may drop it. Rejects to refuse it. */
  async function propose(entry: Uint8Array) {
    if (!acceptor.isLeader) throw new Error(`Node ${id} is not the leader`)
    await append([entry])
  }

  function append(entries: Uint8Array[]) {
    const appended = acceptor.append(acceptor.promise, entries)
    void appended.then((reply) => receive(reply, id), throwUnlessRefusal)
    // The entries leave before they are durable here, so that all nodes flush in parallel.
    replicate()
    return appended
  }

  function replicate() {
    electionAt = nextElectionAt()
    for (const to of peers) sendEntries(to, next.get(to) ?? acceptor.length)
  }

  function sendEntries(to: number, from: number) {
    const message = acceptor.read(acceptor.promise, from, limit)
    if (message.kind === 'entries') {
      next.set(to, message.from + message.entries.length)
      send(to, message)
    } else if (message.kind === 'trimmed') void offerSnapshot(to)
  }

  async function offerSnapshot(to: number) {
    // Until the node has the snapshot, heartbeats without entries keep it from starting an election.
    next.delete(to)
    if (performance.now() < (nextSnapshotAt.get(to) ?? 0)) return
    nextSnapshotAt.set(to, Number.POSITIVE_INFINITY)
    await sendSnapshot(to)
    nextSnapshotAt.set(to, performance.now() + snapshotRetryMs)
  }

  function onAccepted(message: AcceptedMessage, sender: number) {
    if (!acceptor.isLeader) return
    acceptances.set(sender, message)
    acceptor.decide(acceptor.promise, acceptances, quorum)
    onProgress()
    const from = next.get(sender) ?? acceptor.length
    if (sender !== id && from < acceptor.length) sendEntries(sender, from)
  }

  return {
    propose,
    receive: (message: PaxosMessage, sender: number) => void receive(message, sender),
    status: () => ({ isLeader: acceptor.isLeader, term: acceptor.promise }),
  }
}

/**
 * `append` refuses an entry that is too large ("invalid"), or if too many are undecided ("other"). That concerns
 * only the proposal. Every other reason is a failure of the store.
 */
function throwUnlessRefusal(error: HoldfastError) {
  if (error.reason !== 'invalid' && error.reason !== 'other') throw error
}
