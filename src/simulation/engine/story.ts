/**
 * Selects the few events that explain a violation. Messages are opaque, so it follows what the simulation does know:
 * their claims, the commands in them, and the writes that come after them.
 */
import {
  commandsIn,
  compareTerms,
  formatEntry,
  formatTerm,
  lastClaimedIndex,
  type Term,
} from '../hosts/claims.ts'
import { formatStep } from '../hosts/timeline.ts'
import { type EventOf, formatNodeEvent, type NodeEvent, sendOf } from './node-events.ts'

/** What a violation is about. Each field adds one thread to the story. */
export interface Subject {
  /** The offender. */
  readonly id: number
  /** The index of the entry in question. Default: that of the first of `commands`. */
  readonly index?: number | undefined
  /** Commands whose commit is in question. */
  readonly commands?: readonly string[] | undefined
  /** A term whose election is in question. */
  readonly election?: Term | undefined
  /** The start of a read, or of a wait for progress. */
  readonly since?: NodeEvent | undefined
}

type Events = readonly NodeEvent[]
type Thread = readonly (NodeEvent | undefined)[]

export function tellStory(events: Events, subject: Subject): string {
  const { id, commands = [], election, since } = subject
  const index = subject.index ?? findIndex(events, commands[0])
  const own = events.filter((event) => event.id === id)
  const threads = [
    lastActs(own),
    election === undefined ? [] : electionThread(events, election),
    index === undefined ? [] : entryThread(events, id, index),
    ...commands.map((command) => commitThread(events, command)),
    since === undefined ? [] : waitThread(events, own, since),
  ]
  const core = inOrder(threads.flat())
  const story = inOrder([...core, ...circumstances(events.slice(core[0]?.at), id)])
  const lines = story.map((event) => {
    const remarks = remarksOn(events, event, since).map((remark) => ` [${remark}]`)
    return formatStep(event.step, formatNodeEvent(event) + remarks.join(''))
  })
  return ['What led to it, by step:', ...lines, ...formatStores(events, index)].join('\n')
}

/** What the offender did at the end, and how it came by its term. */
function lastActs(own: Events): Thread {
  const lastInput = all(own, 'receive').at(-1)
  const recent = own.filter(
    ({ kind, step }) => kind !== 'read' && kind !== 'fault' && step >= (lastInput?.step ?? 0),
  )
  const termWrite = all(own, 'write').findLast(
    ({ before, after }) => compareTerms(before.term, after.term) !== 0 || before.vote !== after.vote,
  )
  const roundWrite = all(own, 'write').findLast(
    ({ before, after }) => compareTerms(before.round ?? 0, after.round ?? 0) !== 0,
  )
  return [termWrite, roundWrite, lastInput, ...withoutRepeats(recent).slice(-4)]
}

/** The request of each leader of `term`, and the answers with which it won. */
function electionThread(events: Events, term: Term): Thread {
  const wins = all(events, 'lead').filter((win) => compareTerms(win.term, term) === 0)
  return wins.flatMap((win) => {
    const own = events.slice(0, win.at).filter(({ id }) => id === win.id)
    const start = all(own, 'write').find(({ after }) => compareTerms(after.term, term) === 0)
    const campaign = own.filter(({ at }) => at > (start?.at ?? 0))
    const inputs = all(campaign, 'receive')
    const votes = inputs.filter(({ sent }) => isVote(sent))
    // The last request that a voter answered shows what the candidate said about itself.
    const vote = votes.findLast(({ sent }) => sent.id !== win.id && sent.at > (start?.at ?? 0))?.sent
    const request =
      vote &&
      all(events.slice(0, vote.at), 'receive').findLast(
        ({ id, sent }) => id === vote.id && sent.id === win.id,
      )
    return [start, request ?? all(campaign, 'send')[0], ...votes.slice(-6), ...inputs.slice(-2), win]
  })
}

/** How each node came by what it has at `index`, and what the offender has said about it. */
function entryThread(events: Events, id: number, index: number): Thread {
  const writes = all(events, 'write').filter(
    ({ from, before, after }) =>
      from <= index && (before.entries[index] ?? after.entries[index]) !== undefined,
  )
  const ownWrites = writes.filter((write) => write.id === id).slice(-2)
  const acknowledgements = all(events.slice(ownWrites[0]?.at), 'send').filter(
    (sent) => sent.id === id && covers(sent, index),
  )
  const answered = acknowledgements.at(-1)
  return [
    ...lastOfEach(writes, (write) => write.id),
    ...ownWrites.flatMap((write) => [causeOf(events, write), write]),
    answered,
    answered &&
      all(events.slice(0, answered.at), 'receive').findLast(
        (input) => input.id === id && input.sent.id === answered.to,
      ),
  ]
}

/** Who first took `command` for committed, and what each peer had told the leader by then. */
function commitThread(events: Events, command: string): Thread {
  const proposal = all(events, 'propose').find((event) => event.command === command)
  const answer = all(events, 'acknowledge').find((event) => event.command === command)
  const applications = all(events, 'apply').filter(({ commands }) => commands.includes(command))
  const [commit] = inOrder([answer, applications[0]])
  if (commit === undefined) return [proposal]
  const earlier = events.slice(0, commit.at)
  const term = imageOf(earlier, commit.id)?.term ?? 0
  const win = all(earlier, 'lead').findLast((event) => compareTerms(event.term, term) <= 0)
  const index = findIndex(earlier, command) ?? 0
  const inputs = all(earlier, 'receive').filter(({ id }) => id === (win ?? commit).id)
  const acknowledgements = inputs.filter(({ sent }) => covers(sent, index))
  return [proposal, win, ...lastOfEach(acknowledgements, ({ sent }) => sent.id), answer ?? commit]
}

/** Each kind of thing that the offender has done since `since`, and its last progress. */
function waitThread(events: Events, own: Events, since: NodeEvent): Thread {
  const later = own.filter(({ at, kind }) => at > since.at && kind !== 'read' && kind !== 'fault')
  return [
    since.kind === 'read' ? since : undefined,
    all(events, 'lead').at(-1),
    all(own, 'write').at(-1),
    all(own, 'apply').at(-1),
    ...withoutRepeats(later).slice(-8),
  ]
}

/** The changes of leader during the story, and what befell the offender. */
function circumstances(events: Events, id: number): Thread {
  const own = events.filter((event) => event.id === id)
  const kinds = ['lead', 'step down', 'fault', 'disk error', 'exit', 'halt', 'start'] as const
  return [
    ...kinds.map((kind) => all(own, kind).at(-1)),
    ...all(events, 'lead').slice(-2),
    all(events, 'halt').at(-1),
  ]
}

/** Guesses the input behind a write: the last one that carries its last entry, or else just the last one. */
function causeOf(events: Events, { at, id, from, after }: EventOf<'write'>): NodeEvent | undefined {
  const command = after.entries.slice(from).at(-1)?.commands[0]
  return events.slice(0, at).findLast((event) => {
    if (event.id !== id) return false
    if (event.kind === 'propose') return event.command === command
    return (
      event.kind === 'receive' && (command === undefined || commandsIn(event.sent.bytes).includes(command))
    )
  })
}

/** Points out what a reader could otherwise tell only from events that the story omits. */
function remarksOn(events: Events, event: NodeEvent, since: NodeEvent | undefined): string[] {
  const remarks: string[] = []
  const earlier = events.slice(0, event.at)
  if (event.kind === 'write') {
    const { durableStep } = event.outcome
    remarks.push(durableStep === undefined ? 'not flushed' : `durable at step ${durableStep}`)
  }
  if (event.kind === 'receive') {
    const { sent } = event
    if (all(earlier, 'receive').some((other) => other.sent === sent)) remarks.push('a duplicate')
    if (event.step > sent.step + 1) remarks.push(`sent at step ${sent.step}`)
    const term = imageOf(earlier, event.id)?.term ?? 0
    if (compareTerms(imageOf(events.slice(0, sent.at), sent.id)?.term ?? term, term) < 0)
      remarks.push(`node ${event.id} is already in ${formatTerm(term)}`)
  }
  if (since && event.at > since.at) {
    const similar = earlier.slice(since.at).filter((other) => likeness(other) === likeness(event))
    if (similar.length >= 10) remarks.push(`after ${similar.length} of this kind`)
  }
  return remarks
}

function formatStores(events: Events, index: number | undefined): string[] {
  const latest = lastOfEach(all(events, 'start', 'write'), ({ id }) => id).sort((a, b) => a.id - b.id)
  const lines = latest.map(({ id, after: { summary, entries, firstIndex } }) => {
    const entry =
      index === undefined || index < firstIndex ? '' : `. At index ${index}: ${formatEntry(entries[index])}`
    return `  Node ${id}: ${summary}${entry}`
  })
  return lines.length === 0 ? [] : ['The stores, including what is not flushed:', ...lines]
}

function imageOf(events: Events, id: number) {
  return all(events, 'start', 'write').findLast((event) => event.id === id)?.after
}

function findIndex(events: Events, command: string | undefined): number | undefined {
  if (command === undefined) return undefined
  return all(events, 'write')
    .map(({ after }) => after.entries.findIndex((entry) => entry?.commands.includes(command)))
    .find((index) => index >= 0)
}

function isVote({ claim }: EventOf<'send'>): boolean {
  return claim !== undefined && ('term' in claim ? claim.vote : claim.promise) !== undefined
}

function covers({ claim }: EventOf<'send'>, index: number): boolean {
  return claim !== undefined && (lastClaimedIndex(claim) ?? -1) >= index
}

/** Keeps heartbeats and broadcasts from filling the story. */
function withoutRepeats(events: Events): NodeEvent[] {
  return inOrder(lastOfEach(events, likeness))
}

function likeness(event: NodeEvent): string {
  const sent = sendOf(event)
  return `${[event.id, event.kind, sent?.id, sent?.shape]}`
}

function all<Kind extends NodeEvent['kind']>(events: Events, ...kinds: Kind[]): EventOf<Kind>[] {
  return events.filter((event): event is EventOf<Kind> => kinds.some((kind) => event.kind === kind))
}

function lastOfEach<T>(items: readonly T[], keyOf: (item: T) => unknown): T[] {
  return [...new Map(items.map((item) => [keyOf(item), item])).values()]
}

function inOrder(thread: Thread): NodeEvent[] {
  return [...new Set(thread)].filter((event) => event !== undefined).sort((a, b) => a.at - b.at)
}
