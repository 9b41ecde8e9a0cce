/** A minimal Raft without snapshots for the tests of `simulateEngine`. It runs on `clock`. */
import type { LogId, WriteFailedError } from '../../src/base/index.ts'
import type { EngineContext, EngineNode, RaftEngineOptions } from '../../src/simulation/index.ts'
import type { RaftEntry, RaftStorage } from '../../src/storage/raft/index.ts'

type Append = { kind: 'append'; previous: LogId; entries: RaftEntry[]; commit: number }
export type RaftMessage = { term: number } & (
  | { kind: 'request vote'; last: LogId }
  | { kind: 'vote' }
  | Append
  | { kind: 'appended' | 'rejected'; index: number }
  | { kind: 'confirm' | 'confirmed'; read: number }
)

export function smallRaft(): RaftEngineOptions<RaftMessage, Uint8Array> {
  return {
    start,
    claims(message, { to }) {
      const { kind, term } = message
      if (kind === 'vote') return { term, vote: to }
      return kind === 'appended' ? { term, entries: message.index } : undefined
    },
  }
}

function start({
  id,
  ids,
  storage,
  clock,
  random,
  send,
}: EngineContext<RaftStorage, RaftMessage>): EngineNode<RaftMessage> {
  const { log } = storage
  const peers = ids.filter((peer) => peer !== id)
  const quorum = Math.floor(ids.length / 2) + 1
  const applied: string[] = []
  const waiting = new Map<string, () => void>()
  const reads: { term: number; voters: Set<number>; resolve(): void }[] = []
  let { currentTerm: term = 0, votedFor } = storage.hardState ?? {}
  let votes: Set<number> | undefined
  let progress: Map<number, { next: number; match: number }> | undefined
  let cancelElection = (): void => undefined

  function postponeElection(): void {
    cancelElection()
    cancelElection = clock.setTimer(600 + 900 * random(), async () => {
      postponeElection()
      if (progress) return
      ;[term, votedFor, votes] = [term + 1, id, new Set([id])]
      await reply(peers, { kind: 'request vote', term, last: log.lastLogId })
    })
  }

  async function reply(to: readonly number[], message: RaftMessage, entries: RaftEntry[] = []) {
    try {
      await storage.save({ hardState: { currentTerm: term, votedFor }, entries })
    } catch (error) {
      // A full disk rejects the entries and leaves the store usable. The leader sends them again.
      if ((error as WriteFailedError).inDoubt === false) return
      throw error
    }
    for (const peer of to) send(peer, message)
  }

  function lead(): void {
    progress = new Map(peers.map((peer) => [peer, { next: log.lastIndex + 1, match: 0 }]))
    votes = undefined
  }

  function applyThrough(index: number): void {
    while (applied.length < index) {
      const command = Buffer.from(log.entry(applied.length + 1).data ?? []).toString()
      applied.push(command)
      waiting.get(command)?.()
    }
  }

  function append(from: number, { previous, entries, commit }: Append): Promise<void> {
    postponeElection()
    votes = undefined
    if (log.match(previous).kind !== 'same')
      return reply([from], { kind: 'rejected', term, index: Math.min(previous.index - 1, log.lastIndex) })
    const index = previous.index + entries.length
    const replied = reply([from], { kind: 'appended', term, index }, entries)
    applyThrough(Math.min(commit, previous.index))
    return replied
  }

  function recordMatch(from: number, index: number): void {
    const match = Math.max(index, progress?.get(from)?.match ?? 0)
    progress?.set(from, { next: match + 1, match })
    const matches = [storage.durable.index, ...[...(progress?.values() ?? [])].map((peer) => peer.match)]
    const committed = matches.sort((a, b) => b - a)[quorum - 1] ?? 0
    if (progress && log.term(committed) === term) applyThrough(committed)
  }

  function confirmLeadership(): Promise<void> {
    for (const peer of peers) send(peer, { kind: 'confirm', term, read: reads.length })
    return new Promise((resolve) => reads.push({ term, voters: new Set([id]), resolve }))
  }

  postponeElection()
  return {
    tick() {
      for (const [peer, { next }] of progress ?? []) {
        const previous = { index: next - 1, term: log.term(next - 1) }
        const entries = log.entries(next, log.lastIndex + 1)
        send(peer, { kind: 'append', term, previous, entries, commit: applied.length })
      }
    },
    async receive(message, from) {
      if (message.term > term)
        [term, votedFor, votes, progress] = [message.term, undefined, undefined, undefined]
      if (message.term < term) return reply([from], { kind: 'rejected', term, index: 0 })
      if (message.kind === 'append') return append(from, message)
      if (message.kind === 'appended') recordMatch(from, message.index)
      if (message.kind === 'confirm') return reply([from], { kind: 'confirmed', term, read: message.read })
      const read = message.kind === 'confirmed' ? reads[message.read] : undefined
      if (read?.term === term && read.voters.add(from).size >= quorum) read.resolve()
      const peer = progress?.get(from)
      if (message.kind === 'rejected' && peer)
        peer.next = Math.max(peer.match, Math.min(message.index, peer.next - 1)) + 1
      if (message.kind === 'vote' && (votes?.add(from).size ?? 0) >= quorum) lead()
      if (message.kind !== 'request vote' || (votedFor ?? from) !== from) return
      if ((message.last.term - log.lastLogId.term || message.last.index - log.lastIndex) < 0) return
      votedFor = from
      postponeElection()
      await reply([from], { kind: 'vote', term })
    },
    async propose(command) {
      const index = log.lastIndex + 1
      const committed = new Promise<void>((resolve) => waiting.set(command, resolve))
      await storage.save({ entries: [{ index, term, kind: 'command', data: Buffer.from(command) }] })
      await committed
    },
    async read() {
      if (!progress) throw new Error('Not the leader')
      if (log.term(applied.length) !== term) throw new Error('No entry of this term is committed')
      await confirmLeadership()
      return applied
    },
    status: () => ({ isLeader: progress !== undefined, term, applied }),
  }
}
