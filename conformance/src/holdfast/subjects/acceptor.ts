/**
 * Model and driver for an `Acceptor`. It has no snapshots here.
 *
 * An acceptor keeps its campaign and the log of an unfinished round only in memory, and a model does not learn of
 * a restart. So one call is a whole election, or all messages of one transfer, and leaves neither behind.
 */
import { Acceptor, type Ballot, type EntriesMessage, type PaxosMessage } from 'holdfast/paxos'
import { MemorySnapshotStore } from 'holdfast/raft'
import { Applier, type StateMachine } from 'holdfast/state-machine'
import type { Draw } from '../../core/draw.ts'
import {
  type Model,
  type ObservedState,
  PendingResult,
  type StoreDriver,
  type Subject,
} from '../../core/subject.ts'
import { lend, valueName, valueToBytes } from '../../core/values.ts'
import { consumeValue, drawGrowth, type OpenLog, observeAudit, openOnLog } from './log.ts'

/** A ballot is a number here. The even ones belong to peers, and the odd ones to the node itself. */
interface Node {
  readonly promise: number
  readonly round: number
  readonly entries: readonly string[]
  readonly decided: number
  /** Whether the decided index has risen since the last commit. No reply waits for that. */
  readonly hasDeferred: boolean
}

/** A leader sends its log from `from` to its end, with up to `limit` entries in each message. */
interface Transfer {
  readonly kind: 'accept'
  readonly ballot: number
  readonly from: number
  readonly entries: readonly string[]
  readonly decided: number
  readonly limit: number
}

/** The node wins an election with its own log, decides that log, and appends `entries`. */
interface Election {
  readonly kind: 'lead'
  readonly entries: readonly string[]
}

type Call =
  | { readonly kind: 'prepare'; readonly ballot: number }
  | Transfer
  | Election
  | { readonly kind: 'read'; readonly from: number; readonly maxEntries: number }

/** A reply, and the state in which it was computed. */
interface Step {
  readonly node: Node
  readonly reply: string
}

const commit = (node: Node, changes: Partial<Node>): Node => ({ ...node, ...changes, hasDeferred: false })
const decide = (node: Node, decided: number): Node =>
  decided > node.decided ? { ...node, decided, hasDeferred: true } : node
const promise = (node: Node, ballot: number): Node =>
  ballot > node.promise ? commit(node, { promise: ballot }) : node
const refuse = (node: Node): Step => ({ node, reply: `refused for ${node.promise}` })
const accepted = (node: Node): Step => ({ node, reply: `accepted ${node.entries.length}` })

/** Returns the range of each message. Without entries, there is one heartbeat. */
function rangesOf({ from, entries, limit }: Transfer): (readonly [number, number])[] {
  return Array.from({ length: Math.ceil(entries.length / limit) || 1 }, (_, at) => [
    from + at * limit,
    from + Math.min(entries.length, (at + 1) * limit),
  ])
}

/** Takes the message with the entries in `[from, to)`, after the earlier messages of `transfer`. */
function receive(node: Node, transfer: Transfer, [from, to]: readonly [number, number]): Step {
  const { ballot } = transfer
  const { length } = node.entries
  /** Returns the node's log below `start`, and the leader's from there to `end`. */
  const splice = (start: number, end: number) => [
    ...node.entries.slice(0, start),
    ...transfer.entries.slice(start - transfer.from, end - transfer.from),
  ]
  if (ballot < node.promise) return refuse(node)
  if (ballot === node.round) {
    const extended = from <= length && to > length
    const after = decide(node, Math.min(transfer.decided, extended ? to : length))
    if (from > length) return { node: after, reply: `behind ${length}` }
    return accepted(extended ? commit(after, { entries: splice(length, to) }) : after)
  }
  const next = Math.max(to, node.decided)
  const decided = Math.max(node.decided, Math.min(transfer.decided, next))
  if (next >= transfer.from + transfer.entries.length)
    return accepted(
      commit(node, { promise: ballot, round: ballot, entries: splice(node.decided, next), decided }),
    )
  // Decided entries are stored under the old round, unless that would drop entries which may be chosen.
  const entries = splice(node.decided, decided)
  const isStored =
    decided > node.decided && (decided >= length || entries.some((entry, at) => entry !== node.entries[at]))
  const after = promise(node, ballot)
  return { node: isStored ? commit(after, { entries, decided }) : after, reply: `behind ${next}` }
}

function stepsOf(node: Node, call: Exclude<Call, { kind: 'read' }>): Step[] {
  if (call.kind === 'prepare') {
    if (call.ballot < node.promise) return [refuse(node)]
    return [{ node: promise(node, call.ballot), reply: `promised ${node.entries.length} of ${node.round}` }]
  }
  if (call.kind === 'accept') {
    const steps: Step[] = []
    for (const range of rangesOf(call)) steps.push(receive(steps.at(-1)?.node ?? node, call, range))
    return steps
  }
  const ballot = node.promise + (node.promise % 2 === 0 ? 3 : 2)
  const candidate = promise(node, ballot)
  const leader = commit(candidate, { round: ballot })
  const settled = decide(leader, node.entries.length)
  return [
    { node: candidate, reply: `prepare ${ballot}` },
    accepted(leader),
    { node: settled, reply: `decided ${settled.decided}` },
    accepted(commit(settled, { entries: [...node.entries, ...call.entries] })),
  ]
}

function nextCall(node: Node, draw: Draw, stepId: number): Call {
  const { length } = node.entries
  /** The lowest ballot of a peer to which the node listens. */
  const current = Math.max(2, node.promise + (node.promise % 2))
  const newEntries = () => draw.list(3, (at) => valueName(draw, stepId, at + 1))

  function transfer(ballot: number, added: readonly string[], keepsAll: boolean): Transfer {
    const isNewRound = ballot !== node.round
    // A new leader may lack undecided entries, and its first message must reach back to the decided ones.
    const kept = isNewRound && !keepsAll ? draw.backFrom(length, length - node.decided) : length
    const start = Math.max(0, draw.backFrom(isNewRound ? node.decided : length, 2))
    const isAfterGap = !isNewRound && !keepsAll && draw.below(6) === 5
    const from = isAfterGap ? length + 1 : start
    const entries = [...node.entries.slice(from, kept), ...added]
    const decided = Math.max(0, draw.backFrom(from + entries.length, 4))
    return { kind: 'accept', ballot, from, entries, decided, limit: draw.pick([100, 1, 2]) }
  }

  const growth = drawGrowth(draw, stepId)
  if (growth !== undefined) return transfer(current, growth, true)
  const kind = draw.weighted({ accept: 10, prepare: 4, lead: 2, read: 1 })
  if (kind === 'lead') return { kind, entries: [valueName(draw, stepId), ...newEntries()] }
  if (kind === 'read') return { kind, from: draw.backFrom(length, length), maxEntries: draw.between(1, 3) }
  const ballot = Math.max(2, current + draw.pick([0, 0, 0, 2, 2, -2]))
  return kind === 'prepare' ? { kind, ballot } : transfer(ballot, newEntries(), false)
}

function observeNode({ promise, round, entries, decided }: Omit<Node, 'hasDeferred'>): ObservedState {
  return {
    nextIndex: entries.length,
    ...Object.fromEntries(entries.map((value, index) => [`entry ${index}`, value])),
    promise,
    'accepted round': round,
    'decided index': decided,
  }
}

const model: Model<Node, Call> = {
  initial: { promise: 0, round: 0, entries: [], decided: 0, hasDeferred: false },
  next: nextCall,
  apply(node, call) {
    if (call.kind === 'read') {
      const returned = node.entries.slice(call.from, call.from + call.maxEntries)
      return { state: node, result: { returned }, isDurable: false }
    }
    const steps = stepsOf(node, call)
    const state = steps.at(-1)?.node ?? node
    // Even a reply that has written nothing vouches for the earlier commits.
    return { state, result: { returned: steps.map(({ reply }) => reply) }, isDurable: !state.hasDeferred }
  },
  observe: observeNode,
  bounds: ['nextIndex'],
  partialStates: (node, call) =>
    call.kind === 'read'
      ? []
      : stepsOf(node, call)
          .slice(0, -1)
          .map((step) => step.node),
}

/** Nothing is applied, but an acceptor takes writes only once it has an applier. */
const createMachine = (): StateMachine<unknown, undefined> => ({
  applyBatch: (commands) => commands.map(() => undefined),
  snapshot: () => ({ data: [] }),
  restore() {},
})

export function acceptorSubject(openLog: OpenLog): Subject<Node, Call> {
  return {
    ...model,
    async open(directory, failpoints, environment) {
      const open = () => openLog(directory, { failpoints, ...environment })
      const acceptor = openOnLog(open, (log) => new Acceptor({ log, snapshots: new MemorySnapshotStore() }))
      const { applier } = await Applier.open(acceptor, createMachine())
      return {
        perform: (call) => perform(acceptor, call),
        observe: () => observe(acceptor),
        close: () => applier.close(),
        simulateCrash: () => acceptor.abort(),
      } satisfies StoreDriver<Call>
    },
  }
}

const ownId = 1

/** The node's own ballots have a random priority above 0, so they beat those of a peer with the same `n`. */
const peerBallot = (ballot: number): Ballot => ({ configId: 0, n: ballot / 2, priority: 0, pid: 2 })
const numberOf = ({ n, pid }: Ballot): number => 2 * n + Number(pid === ownId)

/** `Applier.encode` gives each entry a random ID, whereas a leader must be able to send the same bytes again. */
const entryHeader = Buffer.alloc(26).fill(Uint8Array.of(0xfc, 1), 0, 2)

const toEntry = (name: string): Uint8Array =>
  name === '' ? new Uint8Array() : Buffer.concat([entryHeader, valueToBytes(name)])

function nameOf(entry: Uint8Array): string {
  // biome-ignore lint/nursery/noJsRestrictedProperties: Only the first call can move the header.
  const hasHeader = entryHeader.equals(entry.subarray(0, entryHeader.length))
  return consumeValue(hasHeader ? entry.subarray(entryHeader.length) : entry)
}

function describe(reply: PaxosMessage): string {
  if (reply.kind === 'refused') return `refused for ${numberOf(reply.promise)}`
  if (reply.kind === 'promised') return `promised ${reply.length} of ${numberOf(reply.round)}`
  if (reply.kind === 'accepted') return `accepted ${reply.length}`
  return reply.kind === 'behind' ? `behind ${reply.from}` : `${reply.kind} ${numberOf(reply.ballot)}`
}

function read(acceptor: Acceptor, from: number, maxEntries?: number): EntriesMessage {
  const message = acceptor.read(acceptor.promise, from, { maxEntries, maxBytes: 2 ** 28 })
  if (message.kind === 'entries') return message
  throw new Error(`Reading from index ${from} has returned the kind "${message.kind}"`)
}

async function perform(acceptor: Acceptor, call: Call): Promise<unknown> {
  if (call.kind === 'read') return read(acceptor, call.from, call.maxEntries).entries.map(nameOf)
  const replies: (Promise<string> | string)[] = []
  /** Throws if the call is rejected at once. It does not wait for the flush, so later calls overlap with it. */
  async function send(reply: Promise<PaxosMessage>): Promise<void> {
    await Promise.race([reply, undefined])
    const described = reply.then(describe)
    described.catch(() => undefined)
    replies.push(described)
  }
  try {
    if (call.kind === 'prepare')
      await send(lend(peerBallot(call.ballot), (ballot) => acceptor.prepare(ballot)))
    else if (call.kind === 'accept')
      for (const message of messagesOf(call)) await send(lend(message, (lent) => acceptor.accept(lent)))
    else {
      const ballot = await elect(acceptor, replies)
      await send(lend(call.entries.map(toEntry), (entries) => acceptor.append(ballot, entries)))
    }
  } catch (error) {
    if (replies.length === 0) throw error
    const { name, message, reason } = error as Error & { readonly reason?: string }
    // After a failed read, the node may keep a part of the round's log. The model does not know that part, and could
    // send other entries under the same ballot, which no leader does. So the node has to restart.
    if (call.kind === 'accept' && name !== 'WriteFailedError' && name !== 'PoisonedError') acceptor.abort()
    // Drop `inDoubt: false`, because the earlier steps have taken effect.
    throw Object.assign(new Error(message, { cause: error }), { name, reason })
  }
  return new PendingResult(Promise.all(replies))
}

function messagesOf(transfer: Transfer): EntriesMessage[] {
  return rangesOf(transfer).map(([from, to]) => ({
    kind: 'entries',
    ballot: peerBallot(transfer.ballot),
    round: peerBallot(transfer.ballot),
    from,
    entries: transfer.entries.slice(from - transfer.from, to - transfer.from).map(toEntry),
    end: transfer.from + transfer.entries.length,
    decided: transfer.decided,
  }))
}

/** Makes the node the leader of a quorum of one, and decides its log. Adds the outcome of each step to `replies`. */
async function elect(acceptor: Acceptor, replies: unknown[]): Promise<Ballot> {
  const prepare = await acceptor.campaign(ownId)
  const { ballot } = prepare
  replies.push(describe(prepare))
  const adoption = acceptor.adopt(ballot, new Map([[ownId, await acceptor.prepare(ballot)]]), 1)
  const reply = await acceptor.accept(read(acceptor, adoption?.request.from ?? 0))
  acceptor.decide(ballot, new Map([[ownId, reply]]), 1)
  replies.push(describe(reply), `decided ${acceptor.decided}`)
  return ballot
}

function observe(acceptor: Acceptor): ObservedState {
  const { ballot, round, entries, decided } = read(acceptor, 0, Number.MAX_SAFE_INTEGER)
  return {
    ...observeNode({
      promise: numberOf(ballot),
      round: numberOf(round),
      entries: entries.map(nameOf),
      decided,
    }),
    ...observeAudit(acceptor.logStore.audit()),
  }
}
