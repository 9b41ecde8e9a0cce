/**
 * A minimal Sequence Paxos for the tests of `simulateEngine`, with optional bugs. Every message carries the whole
 * log. It uses the global timers and `Math.random`, and leaves failed writes to the handler of unhandled rejections.
 */
import { compareBallots } from '../../src/paxos/ballot.ts'
import type { Ballot, PaxosStorage } from '../../src/paxos/index.ts'
import type { EngineContext, EngineNode, PaxosEngineOptions } from '../../src/simulation/index.ts'

export type PaxosBug =
  | 'unsynced promise'
  | 'early accept'
  | 'forgotten accepted round'
  | 'accepted round not loaded'
  | 'late replacement'
  | 'swallowed error'
  | 'longest log wins'

type Promised = { kind: 'promise'; ballot: Ballot; round: Ballot; log: string[] }
type Message =
  | { kind: 'prepare'; ballot: Ballot }
  | Promised
  | { kind: 'accept'; ballot: Ballot; log: string[]; decided: number }
  | { kind: 'accepted'; ballot: Ballot; length: number }

const none: Ballot = { configId: 0, n: 0, priority: 0, pid: 0 }

export function smallPaxos(bug?: PaxosBug): PaxosEngineOptions<Message, string, unknown> {
  return {
    protocol: 'paxos',
    start: (context) => start(context, bug),
    claims(message) {
      const { kind, ballot } = message
      if (kind === 'promise')
        return { promise: ballot, acceptedRound: message.round, entries: message.log.length }
      return kind === 'accepted' ? { acceptedRound: ballot, entries: message.length } : { promise: ballot }
    },
  }
}

function start(
  { id, ids, storage, send }: EngineContext<PaxosStorage<string>, Message>,
  bug: PaxosBug | undefined,
): EngineNode<Message> {
  const quorum = Math.floor(ids.length / 2) + 1
  const applied = storage.getEntries(0, storage.getDecidedIdx())
  const waiting = new Map<string, () => void>()
  let promise = storage.getPromise() ?? none
  let round = (bug === 'accepted round not loaded' ? undefined : storage.getAcceptedRound()) ?? none
  let campaign: { ballot: Ballot; promises: Map<number, Promised> } | undefined
  let reign: { ballot: Ballot; log: string[]; lengths: Map<number, number> } | undefined
  const election = setTimeout(() => void prepare(), 600 + 900 * Math.random())
  setInterval(replicate, 200)

  async function write(work: () => Message | undefined, to: readonly number[], isEarly = false) {
    let message: Message | undefined
    const durable = storage.batch(() => {
      message = work()
    })
    if (bug === 'swallowed error') await durable.catch(() => undefined)
    else if (!isEarly) await durable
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
      raisePromise({ ...none, n: promise.n + 1, pid: id })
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
    const byRound = (a: Promised, b: Promised) =>
      bug === 'longest log wins' ? 0 : compareBallots(b.round, a.round)
    const [best] = [...campaign.promises.values()].sort(
      (a, b) => byRound(a, b) || b.log.length - a.log.length,
    )
    reign = { ballot: campaign.ballot, log: best?.log ?? [], lengths: new Map() }
    campaign = undefined
  }

  function accept(ballot: Ballot, log: string[], decided: number): Message {
    raisePromise(ballot)
    const from = compareBallots(ballot, round) === 0 ? storage.getLogLen() : applied.length
    if (bug !== 'forgotten accepted round' && compareBallots(ballot, round) > 0)
      storage.setAcceptedRound(ballot)
    round = ballot
    storage.appendOnPrefix(from, log.slice(from))
    for (const command of log.slice(applied.length, decided)) {
      applied.push(command)
      waiting.get(command)?.()
    }
    if (applied.length > storage.getDecidedIdx()) storage.setDecidedIdx(applied.length)
    return { kind: 'accepted', ballot, length: log.length }
  }

  return {
    receive(message, from) {
      const { ballot } = message
      if (compareBallots(ballot, promise) < 0) return
      if (message.kind === 'promise') onPromise(message, from)
      if (message.kind === 'accepted')
        reign?.lengths.set(from, Math.max(message.length, reign.lengths.get(from) ?? 0))
      if (message.kind === 'accept') {
        // The round is durable, and the stale entries on the disk are as many as the new ones.
        const isLate = bug === 'late replacement' && message.log.length <= storage.getLogLen()
        if (isLate && compareBallots(ballot, round) > 0) {
          raisePromise(ballot)
          storage.setAcceptedRound(ballot)
        }
        const isEarly = bug === 'early accept' || (isLate && compareBallots(ballot, round) > 0)
        void write(() => accept(ballot, message.log, message.decided), [from], isEarly)
      }
      if (message.kind !== 'prepare') return
      const answer = (): Message => {
        raisePromise(ballot)
        return { kind: 'promise', ballot, round, log: storage.getSuffix(0) }
      }
      void write(answer, [from], bug === 'unsynced promise')
    },
    propose(command) {
      reign?.log.push(command)
      return new Promise<void>((resolve) => waiting.set(command, resolve))
    },
    status: () => ({ isLeader: reign !== undefined, term: reign?.ballot, applied }),
  }
}
