/**
 * A small Raft with PreVote, lease reads, follower reads and snapshots for the tests of `simulateEngine`. It
 * assumes that all monotonic clocks run at the same rate. A failed write ends the process.
 *
 * @see Ongaro, "Consensus: Bridging Theory and Practice", 2014, sections 4.2.3, 5.1, 6.4 and 9.6
 */
import { json } from 'node:stream/consumers'
import type { LogId } from '../../src/base/index.ts'
import type { EngineContext, EngineNode, RaftEngineOptions } from '../../src/simulation/index.ts'
import type { RaftEntry, RaftSave, RaftStorage } from '../../src/storage/raft/index.ts'

type Image = { last: LogId; commands: string[] }
/** `sentAt` is on the leader's clock, and comes back in the answer. */
type Append = { kind: 'append'; sentAt: number; previous: LogId; entries: RaftEntry[]; commit: number }
type Install = { kind: 'install'; sentAt: number } & Image
type Answer = { sentAt: number } & (
  | { kind: 'appended' | 'installed'; last: LogId }
  | { kind: 'rejected'; hint: number }
)
type VoteRequest = { kind: 'request prevote' | 'request vote'; last: LogId }
/** `term` is the current term of the sender, except that a prevote repeats that of the request. */
export type LeaseMessage = { term: number } & (
  | VoteRequest
  | { kind: 'prevote' | 'vote' | 'outdated' }
  | Append
  | Install
  | Answer
  | { kind: 'request index'; read: number }
  | { kind: 'read index'; read: number; index: number }
)

/** The shortest election timeout, and how long a node supports no rival after it has heard from a leader. */
const electionMs = 600
const leaseMs = 550
const snapshotEntries = 15

export function leaseRaft(): RaftEngineOptions<LeaseMessage, Uint8Array> {
  return {
    leases: true,
    start,
    claims(message, { from, to }) {
      const { kind, term } = message
      if (kind === 'request prevote' || kind === 'prevote') return undefined
      if (kind === 'request vote' || kind === 'vote') return { term, vote: kind === 'vote' ? to : from }
      if (kind === 'appended') return { term, entries: message.last }
      return kind === 'installed' ? { term, snapshot: message.last } : { term }
    },
  }
}

async function start(context: EngineContext<RaftStorage, LeaseMessage>): Promise<EngineNode<LeaseMessage>> {
  const { id, ids, storage, clock, random, send } = context
  const { log, snapshots } = storage
  const { snapshot, applied: recovered } = await storage.recover()
  const peers = ids.filter((peer) => peer !== id)
  const quorum = Math.floor(ids.length / 2) + 1
  const proposals = new Map<string, () => void>()
  const reads = new Map<number, { index?: number; resolve(commands: string[]): void }>()
  const progress = new Map<number, { next: number; match: number; confirmedAt: number }>()
  let commands = snapshot ? ((await json(snapshots.open(snapshot.id))) as string[]) : []
  let applied = recovered
  let image: Image = { last: applied, commands: [...commands] }
  let { currentTerm: term = 0, votedFor } = storage.hardState ?? {}
  let role: 'follower' | 'precandidate' | 'candidate' | 'leader' = 'follower'
  let leader: number | undefined
  let votes = new Set<number>()
  // The previous run may have renewed a lease just before it ended.
  let heardAt = clock.now()
  // An answer to a read of an earlier run must match no read of this one.
  let lastRead = Math.floor(random() * 2 ** 52)
  let isWritingSnapshot = false
  let cancelTimeout = (): void => undefined

  const save = (changes: RaftSave<Uint8Array> = {}) =>
    storage.save({ hardState: { currentTerm: term, votedFor }, ...changes })
  const reachedByQuorum = (values: number[]) => values.sort((a, b) => b - a)[quorum - 1] ?? 0
  const isLoyal = () => role === 'leader' || clock.now() - heardAt < electionMs
  const hasLease = () => role === 'leader' && applied.term === term && unconfirmedMs() < leaseMs

  /** The age of the newest message that a quorum has answered. */
  function unconfirmedMs(): number {
    const now = clock.now()
    return now - reachedByQuorum([now, ...[...progress.values()].map((peer) => peer.confirmedAt)])
  }

  async function sendDurably(to: readonly number[], message: LeaseMessage, changes?: RaftSave<Uint8Array>) {
    await save(changes)
    if (message.term === term) for (const peer of to) send(peer, message)
  }

  function restartTimeout(): void {
    cancelTimeout()
    cancelTimeout = clock.setTimer(electionMs * (1 + random()), () => {
      restartTimeout()
      if (role === 'leader' && unconfirmedMs() < 2 * electionMs) return
      ;[role, leader, votes] = ['precandidate', undefined, new Set([id])]
      for (const peer of peers) send(peer, { kind: 'request prevote', term, last: log.lastLogId })
    })
  }

  function campaign(): Promise<void> {
    ;[term, votedFor, role, votes] = [term + 1, id, 'candidate', new Set([id])]
    restartTimeout()
    return sendDurably(peers, { kind: 'request vote', term, last: log.lastLogId })
  }

  async function vote(from: number, { kind, last, term: asked }: VoteRequest & { term: number }) {
    if ((last.term - log.lastLogId.term || last.index - log.lastIndex) < 0) return
    if (kind === 'request prevote') return send(from, { kind: 'prevote', term: asked })
    if ((votedFor ?? from) !== from) return
    ;[votedFor, role] = [from, 'follower']
    restartTimeout()
    await sendDurably([from], { kind: 'vote', term })
  }

  function lead(): Promise<void> {
    const next = log.lastIndex + 1
    role = 'leader'
    for (const peer of peers) progress.set(peer, { next, match: 0, confirmedAt: -Infinity })
    restartTimeout()
    return extendLog({ index: next, term, kind: 'noop' })
  }

  async function extendLog(entry: RaftEntry): Promise<void> {
    const saved = save({ entries: [entry] })
    if (log.lastIndex === entry.index) replicate()
    await saved
    advanceCommit()
  }

  function replicate(): void {
    if (role !== 'leader') return
    const header = { term, sentAt: clock.now() }
    for (const [peer, { next }] of progress) {
      if (next < log.firstIndex) send(peer, { kind: 'install', ...header, ...image })
      else {
        const previous = { index: next - 1, term: log.term(next - 1) }
        const entries = log.entries(next, Math.min(next + 50, log.lastIndex + 1))
        send(peer, { kind: 'append', ...header, previous, entries, commit: applied.index })
      }
    }
  }

  function recordAnswer(from: number, answer: Answer): void {
    const peer = progress.get(from)
    if (role !== 'leader' || !peer) return
    peer.confirmedAt = Math.max(peer.confirmedAt, answer.sentAt)
    if (answer.kind === 'rejected') peer.next = Math.min(peer.next, answer.hint + 1)
    else peer.match = Math.max(peer.match, answer.last.index)
    peer.next = Math.max(peer.next, peer.match + 1)
    advanceCommit()
  }

  function advanceCommit(): void {
    if (role !== 'leader') return
    const index = reachedByQuorum([
      storage.durable.index,
      ...[...progress.values()].map(({ match }) => match),
    ])
    if (index > applied.index && log.term(index) === term) applyThrough(index)
  }

  function follow(from: number): void {
    ;[role, leader, heardAt] = ['follower', from, clock.now()]
    restartTimeout()
  }

  async function append(from: number, { sentAt, previous, entries, commit }: Append): Promise<void> {
    follow(from)
    const match = log.match(previous)
    if (match.kind === 'beyond' || match.kind === 'conflict') {
      const hint = match.kind === 'conflict' ? match.first.index - 1 : log.lastIndex
      return sendDurably([from], { kind: 'rejected', term, sentAt, hint })
    }
    const end = entries.at(-1) ?? previous
    const last = { index: end.index, term: end.term }
    await sendDurably([from], { kind: 'appended', term, sentAt, last }, { entries })
    applyThrough(Math.min(commit, last.index))
  }

  async function install(from: number, { sentAt, last, commands: received }: Install): Promise<void> {
    follow(from)
    const answer = { term, sentAt, last }
    if (last.index > applied.index) {
      if (isWritingSnapshot) return
      await writeSnapshot({ last, commands: received })
    }
    if (last.index <= applied.index) return sendDurably([from], { kind: 'appended', ...answer })
    const sent = sendDurably([from], { kind: 'installed', ...answer }, { snapshot: last })
    if (log.purgeBoundary.index === last.index)
      [image, commands, applied] = [{ last, commands: received }, [...received], last]
    await sent
    settleReads()
  }

  async function writeSnapshot({ last, commands }: Image): Promise<void> {
    isWritingSnapshot = true
    await snapshots.retain(2)
    await snapshots.write(last, Buffer.from(JSON.stringify(commands)))
    isWritingSnapshot = false
  }

  async function compact(): Promise<void> {
    if (isWritingSnapshot || applied.index - image.last.index < snapshotEntries) return
    const next = { last: applied, commands: [...commands] }
    await writeSnapshot(next)
    image = next
    log.purge(next.last)
  }

  function applyThrough(index: number): void {
    while (applied.index < index) {
      const entry = log.entry(applied.index + 1)
      applied = { index: entry.index, term: entry.term }
      if (entry.kind !== 'command') continue
      const command = Buffer.from(entry.data).toString()
      commands.push(command)
      proposals.get(command)?.()
      proposals.delete(command)
    }
    settleReads()
  }

  function settleReads(): void {
    for (const [key, { index = Infinity, resolve }] of reads) {
      if (index > applied.index) continue
      reads.delete(key)
      resolve([...commands])
    }
  }

  function recordReadIndex(key: number, index: number): void {
    const read = reads.get(key)
    if (read) read.index ??= index
    settleReads()
  }

  function receive(message: LeaseMessage, from: number): unknown {
    const { kind } = message
    const asksForVote = kind === 'request prevote' || kind === 'request vote'
    if (asksForVote && isLoyal()) return
    if (message.term < term) return kind === 'outdated' || sendDurably([from], { kind: 'outdated', term })
    if (message.term > term && kind !== 'request prevote')
      [term, votedFor, role, leader] = [message.term, undefined, 'follower', undefined]
    if (asksForVote) return vote(from, message)
    if (kind === 'prevote' && role === 'precandidate' && votes.add(from).size >= quorum) return campaign()
    if (kind === 'vote' && role === 'candidate' && votes.add(from).size >= quorum) return lead()
    if (kind === 'append') return append(from, message)
    if (kind === 'install') return install(from, message)
    if (kind === 'appended' || kind === 'installed' || kind === 'rejected') return recordAnswer(from, message)
    if (kind === 'request index' && hasLease())
      return send(from, { kind: 'read index', term, read: message.read, index: applied.index })
    return kind === 'read index' && recordReadIndex(message.read, message.index)
  }

  restartTimeout()
  return {
    receive,
    tick() {
      replicate()
      return compact()
    },
    propose(command) {
      const index = log.lastIndex + 1
      void extendLog({ index, term, kind: 'command', data: Buffer.from(command) })
      return new Promise<void>((resolve) => proposals.set(command, resolve))
    },
    read() {
      if (hasLease()) return [...commands]
      if (leader === undefined) throw new Error('No lease, and no leader to ask')
      const read = ++lastRead
      void sendDurably([leader], { kind: 'request index', term, read })
      return new Promise<string[]>((resolve) => reads.set(read, { resolve }))
    },
    status: () => ({ isLeader: role === 'leader', term, applied: commands }),
  }
}
