/**
 * A minimal Sequence Paxos for the tests of `simulateEngine`. Every message carries the whole
 * log. It uses the global timers and `Math.random`, and leaves failed writes to the handler of unhandled rejections.
 */

import type { EngineContext, EngineNode, PaxosEngineOptions } from '../../src/simulation/index.ts'
import { compareBallots, zeroBallot } from '../../src/storage/paxos/ballot.ts'
import type { Ballot, PaxosOp, PaxosStorage } from '../../src/storage/paxos/index.ts'

type Promised = { kind: 'promise'; ballot: Ballot; round: Ballot; log: string[] }
type Message =
  | { kind: 'prepare'; ballot: Ballot }
  | Promised
  | { kind: 'accept'; ballot: Ballot; log: string[]; decided: number }
  | { kind: 'accepted'; ballot: Ballot; length: number }
  | { kind: 'confirm' | 'confirmed'; ballot: Ballot; read: number }

export function smallPaxos(): PaxosEngineOptions<Message, string, unknown> {
  return {
    protocol: 'paxos',
    start,
    claims(message) {
      const { kind, ballot } = message
      if (kind === 'confirm' || kind === 'confirmed') return undefined
      if (kind === 'promise')
        return { promise: ballot, acceptedRound: message.round, entries: message.log.length }
      return kind === 'accepted' ? { acceptedRound: ballot, entries: message.length } : { promise: ballot }
    },
  }
}

function start({
  id,
  ids,
  storage,
  send,
}: EngineContext<PaxosStorage<string>, Message>): EngineNode<Message> {
  const quorum = Math.floor(ids.length / 2) + 1
  const applied = storage.getEntries(0, storage.getDecidedIdx())
  const waiting = new Map<string, () => void>()
  const reads: { ballot: Ballot; voters: Set<number>; resolve(): void }[] = []
  let promise = storage.getPromise() ?? zeroBallot
  let round = storage.getAcceptedRound() ?? zeroBallot
  let campaign: { ballot: Ballot; promises: Map<number, Promised> } | undefined
  let reign: { ballot: Ballot; log: string[]; inherited: number; lengths: Map<number, number> } | undefined
  const election = setTimeout(() => void prepare(), 600 + 900 * Math.random())
  setInterval(replicate, 200)

  async function write(work: () => Message | undefined, to: readonly number[]) {
    let message: Message | undefined
    const durable = storage.batch(() => {
      message = work()
    })
    await durable
    for (const peer of to) if (message) send(peer, message)
  }

  function raisePromise(ballot: Ballot): void {
    election.refresh()
    if (compareBallots(ballot, promise) === 0) return
    storage.setPromise(ballot)
    ;[promise, campaign, reign] = [ballot, undefined, undefined]
  }

  function prepare(): Promise<void> {
    return write(() => {
      raisePromise({ ...zeroBallot, n: promise.n + 1, pid: id })
      campaign = { ballot: promise, promises: new Map() }
      return { kind: 'prepare', ballot: promise }
    }, ids)
  }

  function replicate(): void {
    if (reign === undefined) return
    const { ballot, log, lengths } = reign
    const decided = [...lengths.values()].sort((a, b) => b - a)[quorum - 1] ?? 0
    for (const peer of ids) send(peer, { kind: 'accept', ballot, log, decided })
  }

  function onPromise(message: Promised, from: number): void {
    if (campaign === undefined || campaign.promises.set(from, message).size < quorum) return
    const [best] = [...campaign.promises.values()].sort(
      (a, b) => compareBallots(b.round, a.round) || b.log.length - a.log.length,
    )
    reign = {
      ballot: campaign.ballot,
      log: best?.log ?? [],
      inherited: best?.log.length ?? 0,
      lengths: new Map(),
    }
    campaign = undefined
  }

  function accept(ballot: Ballot, log: string[], decided: number): Message {
    raisePromise(ballot)
    if (compareBallots(ballot, round) > 0) {
      const ops: PaxosOp<string, unknown>[] = [
        { kind: 'setAcceptedRound', ballot },
        { kind: 'appendOnPrefix', from: applied.length, entries: log.slice(applied.length) },
      ]
      storage.writeAtomically(ops)
      round = ballot
    } else if (log.length > storage.nextIndex) storage.appendEntries(log.slice(storage.nextIndex))
    for (const command of log.slice(applied.length, decided)) {
      applied.push(command)
      waiting.get(command)?.()
    }
    if (applied.length > storage.getDecidedIdx()) storage.setDecidedIdx(applied.length)
    return { kind: 'accepted', ballot, length: log.length }
  }

  function confirmLeadership(ballot: Ballot): Promise<void> {
    for (const peer of ids) send(peer, { kind: 'confirm', ballot, read: reads.length })
    return new Promise((resolve) => reads.push({ ballot, voters: new Set(), resolve }))
  }

  return {
    receive(message, from) {
      const { ballot } = message
      if (compareBallots(ballot, promise) < 0) return
      if (message.kind === 'promise') onPromise(message, from)
      if (message.kind === 'accepted')
        reign?.lengths.set(from, Math.max(message.length, reign.lengths.get(from) ?? 0))
      if (message.kind === 'accept') void write(() => accept(ballot, message.log, message.decided), [from])
      if (message.kind === 'confirm') send(from, { ...message, kind: 'confirmed' })
      const read = message.kind === 'confirmed' ? reads[message.read] : undefined
      if (read && compareBallots(read.ballot, ballot) === 0 && read.voters.add(from).size >= quorum)
        read.resolve()
      if (message.kind !== 'prepare') return
      const answer = (): Message => {
        raisePromise(ballot)
        return { kind: 'promise', ballot, round, log: storage.getSuffix(0) }
      }
      void write(answer, [from])
    },
    propose(command) {
      reign?.log.push(command)
      return new Promise<void>((resolve) => waiting.set(command, resolve))
    },
    async read() {
      if (reign === undefined) throw new Error('Not the leader')
      if (applied.length < reign.inherited) throw new Error('The inherited log is not decided')
      await confirmLeadership(reign.ballot)
      return applied
    },
    status: () => ({ isLeader: reign !== undefined, term: reign?.ballot, applied }),
  }
}
