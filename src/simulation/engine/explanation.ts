/**
 * Selects the few events that explain a violation. Messages are opaque, so it follows what the simulation does know:
 * their claims, the commands in them, and the writes that come after them.
 */

import { compareTerms, formatTerm, lastClaimedIndex, type Term } from '../hosts/claims.ts'
import { commandsIn, formatEntry } from '../hosts/stored-state.ts'
import { formatStep } from '../hosts/timeline.ts'
import { type EventOf, formatNodeEvent, type NodeEvent, type StoreImage, sendOf } from './node-events.ts'

/** What a violation is about. Each field adds the related events to the explanation. */
export interface Subject {
  /** The node that violated the rule. */
  readonly id: number
  /** The index of the entry in question. Default: that of the first of `commands`. */
  readonly index?: number | undefined
  /** Commands whose commit is in question. */
  readonly commands?: readonly string[] | undefined
  /** Another node, whose log could displace that entry. */
  readonly rival?: number | undefined
  /** A term whose election is in question. */
  readonly election?: Term | undefined
  /** The start of a stale read, and the command that it has missed. */
  readonly read?: { readonly start: NodeEvent; readonly missing: string }
  /** The position in the history at which a wait for progress began. */
  readonly since?: number | undefined
  /** The violating event, if it was noticed only later. */
  readonly until?: NodeEvent | undefined
}

type Events = readonly NodeEvent[]
/** The events to show. One that was looked for and not found is `undefined`. */
type Selection = readonly (NodeEvent | undefined)[]

export function explainViolation(history: Events, subject: Subject): string {
  const { id, commands = [], rival, election, read, since, until } = subject
  const events = until ? history.slice(0, until.at + 1) : history
  const index = subject.index ?? findIndex(events, read?.missing ?? commands[0])
  const selections = [lastEvents(events, id), ...commands.map((command) => commitEvents(events, command))]
  selections.push(...commands.map((command) => repetitionEvents(events, id, command)))
  if (rival !== undefined && index !== undefined) selections.push(rivalEvents(events, rival, index))
  if (election !== undefined) selections.push(electionEvents(events, election))
  if (since !== undefined) selections.push(stallEvents(events, id, since))
  if (read) selections.push(readEvents(events, read.start, read.missing))
  if (index !== undefined && (!read || commands.length > 0)) selections.push(entryEvents(events, id, index))
  const core = inOrder(selections.flat())
  const shown = inOrder([...core, ...contextEvents(events.slice(core[0]?.at), id)])

  const stores = lastOfEach(all(events, 'start', 'write'), (event) => event.id)
  const rivals = new Set(stores.flatMap(({ after }) => after.entries[index ?? -1]?.commands ?? []))
  const lines = shown.map((event) => {
    const remarks = remarksOn(events, event, since, rivals).join('; ')
    return formatStep(event.step, `${formatWithCommands(event, commands)}${remarks && ` [${remarks}]`}`)
  })
  const concernsPeers = commands.length > 0 || (election ?? read ?? since) !== undefined
  return ['What led to it, by step:', ...lines, ...(concernsPeers ? formatStores(stores, index) : [])].join(
    '\n',
  )
}

/** The last events of node `id`, and the writes that set its term and its round. */
function lastEvents(events: Events, id: number): Selection {
  const own = events.filter((event) => event.id === id)
  const writes = all(own, 'write')
  const lastInput = all(own, 'receive').at(-1)
  const recent = own.filter(({ step }) => step >= (lastInput?.step ?? 0))
  return [
    writes.findLast(
      ({ before, after }) => compareTerms(before.term, after.term) !== 0 || before.vote !== after.vote,
    ),
    writes.findLast(({ before, after }) => compareTerms(before.round ?? 0, after.round ?? 0) !== 0),
    writes.at(-1),
    lastInput,
    ...withoutRepeats(recent).slice(-3),
  ]
}

/** The request of each leader of `term`, and the answers with which it won. */
function electionEvents(events: Events, term: Term): Selection {
  const wins = all(events, 'lead').filter((win) => compareTerms(win.term, term) === 0)
  return wins.flatMap((win) => {
    const own = events.slice(0, win.at).filter(({ id }) => id === win.id)
    const start = all(own, 'write').find(({ after }) => compareTerms(after.term, term) === 0)
    const campaign = own.filter(({ at }) => at > (start?.at ?? 0))
    const inputs = all(campaign, 'receive')
    const votes = inputs.filter(({ sent }) => isVote(sent))
    const request = all(campaign, 'send').find(({ to }) => to !== win.id)
    return [start, request, ...votes.slice(-6), inputs.at(-1), win]
  })
}

/** The writes of node `id` at `index`, their causes, and its acknowledgements of that index. */
function entryEvents(events: Events, id: number, index: number): Selection {
  const own = events.filter((event) => event.id === id)
  const writes = writesAt(own, index).slice(-2)
  const answers = all(own, 'send').filter(
    (sent) => sent.at > (writes[0]?.at ?? 0) && acknowledgedIndex(sent) >= index,
  )
  const beforeLastWrite = answers.findLast(({ at }) => at < (writes.at(-1)?.at ?? 0))
  const withRequest = (answer: EventOf<'send'> | undefined): Selection => [
    answer && all(own, 'receive').findLast(({ at, sent }) => at < answer.at && sent.id === answer.to),
    answer,
  ]
  return [
    ...writes.flatMap((write) => [causeOf(events, write), write]),
    ...[beforeLastWrite, answers.at(-1)].flatMap(withRequest),
    ...failedProposalEvents(events, index),
  ]
}

/**
 * The last proposal that a peer has stored at `index` although its proposer failed to, and what the proposer wrote
 * there instead. The violating node may have either entry.
 */
function failedProposalEvents(events: Events, index: number): Selection {
  const writes = writesAt(events, index)
  for (const proposal of all(events, 'propose').reverse()) {
    const copies = writes.filter(({ after }) => after.entries[index]?.commands.includes(proposal.command))
    if (copies.length === 0) continue
    const next = writes.find(({ id, at }) => id === proposal.id && at > proposal.at)
    if (next && copies.includes(next)) continue
    const failure = all(events.slice(proposal.at, next?.at), 'disk error').find(
      ({ id }) => id === proposal.id,
    )
    if (failure) return [proposal, failure, copies[0], next]
  }
  return []
}

/** The writes that gave node `id` its entry at `index`, and the round or term that ranks its log. */
function rivalEvents(events: Events, id: number, index: number): Selection {
  const own = events.filter((event) => event.id === id)
  const rankOf = ({ round, entries }: StoreImage): Term => round ?? entries.at(-1)?.term ?? 0
  const rankChange = all(own, 'write').findLast(
    ({ before, after }) => compareTerms(rankOf(before), rankOf(after)) !== 0,
  )
  const input = all(own, 'receive').findLast(({ at }) => at < (rankChange?.at ?? 0))
  return [writesAt(own, index).at(-1), input, rankChange]
}

/** The first write that duplicated `command` in any log, and in that of node `id`, which may only be a copy. */
function repetitionEvents(events: Events, id: number, command: string): Selection {
  const copiesIn = (image: StoreImage): number => countCopies(image, command)
  const writes = all(events, 'write').filter(({ before, after }) => copiesIn(after) > copiesIn(before))
  const repeats = writes.filter(({ after }) => copiesIn(after) > 1)
  return [repeats[0], repeats.find((write) => write.id === id)].flatMap((repeat) => {
    if (repeat === undefined) return []
    const original = writes.findLast((write) => write.id === repeat.id && write.at < repeat.at)
    return [original, causeOf(events, repeat), repeat]
  })
}

/** The first commit of `command`, the writes that had stored it, and the answers that the leader had. */
function commitEvents(events: Events, command: string): Selection {
  const commit = all(events, 'acknowledge', 'apply').find((event) =>
    event.kind === 'apply' ? event.commands.includes(command) : event.command === command,
  )
  if (commit === undefined) return []
  const earlier = events.slice(0, commit.at)
  const term = termOf(earlier, commit.id)
  const win = all(earlier, 'lead').findLast((event) => compareTerms(event.term, term) === 0)
  const index = findIndex(earlier, command) ?? Number.POSITIVE_INFINITY
  const writes = lastOfEach(writesAt(earlier, index), ({ id }) => id)
  const answers = all(earlier, 'receive').filter(
    ({ id, sent }) => id === (win ?? commit).id && acknowledgedIndex(sent) >= 0,
  )
  const covering = answers.filter(({ sent }) => acknowledgedIndex(sent) >= index)
  const isAfterElection = ({ at }: NodeEvent): boolean => at > (win?.at ?? 0)
  // The answers are ordered from least to most likely to have counted toward the commit, because the last one
  // from each peer is shown. Most likely is the first answer since the election that reaches the index.
  const candidates = [
    ...answers.filter(isAfterElection),
    ...covering,
    ...covering.filter(isAfterElection).reverse(),
  ]
  return [
    all(earlier, 'propose').find((event) => event.command === command),
    win,
    ...writes.filter(({ after }) => after.entries[index]?.commands.includes(command)),
    ...lastOfEach(candidates, ({ sent }) => sent.id),
    covering.at(-1),
    commit,
  ]
}

/** The acknowledgement or the earlier read that a read has missed, and whom the node consulted before it answered. */
function readEvents(events: Events, read: NodeEvent, missing: string): Selection {
  const during = events.slice(read.at).filter(({ id }) => id === read.id)
  const inputs = withoutRepeats(all(during, 'receive'))
  return [
    all(events, 'acknowledge', 'answer').find(({ command }) => command === missing),
    read,
    all(during, 'send')[0],
    // Replayed messages can follow the decisive one within its step.
    ...inputs.slice(0, 4),
    ...inputs.slice(-5),
  ]
}

/** The last progress of a stuck node, what it has kept doing since, and how far the leader believes it to be. */
function stallEvents(events: Events, id: number, since: number): Selection {
  const own = events.filter((event) => event.id === id)
  const win = all(events, 'lead').at(-1)
  const answers = all(events, 'receive').filter(
    (event) => event.id === win?.id && event.sent.id === id && acknowledgedIndex(event.sent) >= 0,
  )
  const loop = withoutRepeats(own.filter(({ at }) => at >= since))
  return [
    win,
    answers.sort((a, b) => acknowledgedIndex(b.sent) - acknowledgedIndex(a.sent))[0],
    all(own, 'apply').at(-1),
    // One peer stands for all that send the same.
    ...inOrder(lastOfEach(loop, (event) => `${event.kind} ${sendOf(event)?.shape}`)).slice(-10),
  ]
}

/** The last change of leader, and the latest faults, restarts and role changes of node `id`. */
function contextEvents(events: Events, id: number): Selection {
  const own = events.filter((event) => event.id === id)
  const kinds = ['lead', 'step down', 'disk error', 'halt', 'start'] as const
  const now = events.at(-1)?.step ?? 0
  return [
    ...kinds.map((kind) => all(own, kind).at(-1)),
    all(own, 'fault').findLast(
      ({ step, fault }) => !('durationSteps' in fault) || step + fault.durationSteps >= now,
    ),
    all(events, 'lead').at(-1),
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

function countCopies({ entries }: StoreImage, command: string): number {
  return entries.filter((entry) => entry?.commands.includes(command)).length
}

/** A long write shows only its first and last entry, so this adds those of `commands` that lie in between. */
function formatWithCommands(event: NodeEvent, commands: readonly string[]): string {
  const text = formatNodeEvent(event)
  if (event.kind !== 'write') return text
  const omitted = commands.filter(
    (command) =>
      countCopies(event.after, command) > countCopies(event.before, command) && !text.includes(command),
  )
  return omitted.length === 0 ? text : `${text}, including ${omitted.join(' and ')}`
}

/**
 * Points out what a reader could otherwise tell only from what the explanation omits.
 *
 * @param rivals The commands that the nodes have at the index in question.
 */
function remarksOn(
  events: Events,
  event: NodeEvent,
  since: number | undefined,
  rivals: ReadonlySet<string>,
): string[] {
  const remarks: string[] = []
  const earlier = events.slice(0, event.at)
  if (
    event.kind === 'propose' &&
    all(events, 'start').length > 0 &&
    findIndex(events, event.command) === undefined
  )
    remarks.push('no write shows it')
  if (event.kind === 'write') {
    const { durableStep } = event.outcome
    remarks.push(durableStep === undefined ? 'not flushed' : `durable at step ${durableStep}`)
  }
  if (event.kind === 'receive') {
    const { sent } = event
    const omitted = commandsIn(sent.bytes).slice(1, -1)
    for (const command of rivals) if (omitted.includes(command)) remarks.push(`includes ${command}`)
    if (all(earlier, 'receive').some((other) => other.sent === sent)) remarks.push('a duplicate')
    if (event.step > sent.step + 1) remarks.push(`sent at step ${sent.step}`)
    const term = termOf(earlier, event.id)
    // The sender's store may have moved on while the message waited for a flush.
    const claimed = sent.claim && ('term' in sent.claim ? sent.claim.term : sent.claim.promise)
    if (compareTerms(claimed ?? termOf(events.slice(0, sent.at), sent.id), term) < 0)
      remarks.push(`node ${event.id} is already in ${formatTerm(term)}`)
  }
  if (since !== undefined && event.at >= since) {
    const similar = earlier.slice(since).filter((other) => similarityKey(other) === similarityKey(event))
    if (similar.length >= 10) remarks.push(`after ${similar.length} of this kind`)
  }
  return remarks
}

function formatStores(stores: readonly EventOf<'start' | 'write'>[], index = -1): string[] {
  const holders = new Map<string, number[]>()
  for (const { id, after } of stores.toSorted((a, b) => a.id - b.id)) {
    const entry = index < after.firstIndex ? '' : `. At index ${index}: ${formatEntry(after.entries[index])}`
    const text = after.summary + entry
    holders.set(text, [...(holders.get(text) ?? []), id])
  }
  const lines = [...holders].map(([text, ids]) => `  node ${ids.join(', ')}: ${text}`)
  return lines.length === 0 ? [] : ['The stores, including what is not flushed:', ...lines]
}

function termOf(events: Events, id: number): Term {
  return all(events, 'start', 'write').findLast((event) => event.id === id)?.after.term ?? 0
}

function writesAt(events: Events, index: number): EventOf<'write'>[] {
  return all(events, 'write').filter(
    ({ from, before, after }) => from <= index && (before.entries[index] ?? after.entries[index]),
  )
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

/** Returns the last index that a message acknowledges, or -1. */
function acknowledgedIndex({ claim }: EventOf<'send'>): number {
  // A promise only reports the log of an earlier round.
  if (claim && 'promise' in claim && compareTerms(claim.promise ?? 0, claim.acceptedRound ?? 0) > 0) return -1
  return (claim && lastClaimedIndex(claim)) ?? -1
}

/** Keeps heartbeats and broadcasts from filling the explanation. */
function withoutRepeats(events: Events): NodeEvent[] {
  const relevant = events.filter(({ kind }) => kind !== 'read' && kind !== 'fault')
  return inOrder(lastOfEach(relevant, similarityKey))
}

function similarityKey(event: NodeEvent): string {
  const sent = sendOf(event)
  return `${[event.id, event.kind, sent?.id, sent?.shape]}`
}

function all<Kind extends NodeEvent['kind']>(events: Events, ...kinds: Kind[]): EventOf<Kind>[] {
  return events.filter((event): event is EventOf<Kind> => kinds.some((kind) => event.kind === kind))
}

function lastOfEach<T>(items: readonly T[], keyOf: (item: T) => unknown): T[] {
  return [...new Map(items.map((item) => [keyOf(item), item])).values()]
}

function inOrder(selection: Selection): NodeEvent[] {
  return [...new Set(selection)].filter((event) => event !== undefined).sort((a, b) => a.at - b.at)
}
