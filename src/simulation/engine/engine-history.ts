/** Records what the nodes of a user's engine do, and checks that they agree on leaders and commands. */
import { inspect } from 'node:util'
import { deserialize } from 'node:v8'
import { formatValue } from '../../base/index.ts'
import { formatBallot } from '../../storage/paxos/index.ts'
import { type Claim, commandsIn, compareTerms, formatClaim, type Term } from '../hosts/claims.ts'
import { formatStep, type Timeline } from '../hosts/timeline.ts'

/** The rules that `docs/testing.md` defines. */
type Rule =
  | 'Durability'
  | 'Election Safety'
  | 'Log Matching'
  | 'Commit Quorum'
  | 'Leader Completeness'
  | 'State Machine Safety'
  | 'Liveness'
  | 'Node Interface'

/** Something that a node did. Two runs of one seed must agree on `step`, `id` and `text`. */
export interface NodeEvent extends EventDetails {
  readonly step: number
  readonly id: number
  readonly text: string
}

interface EventDetails {
  /** A serialized message or the text of an error, which may contain random ids. */
  readonly detail?: Uint8Array | string | undefined
  readonly claim?: Claim | undefined
  /** Tells the kinds of messages apart. */
  readonly kind?: string | undefined
  /** The terms of the node and of the message, as far as they are known. */
  readonly terms?: readonly (Term | undefined)[]
}

const shownEvents = 8
const maxDetailLength = 160
/** Far above what a step needs, and low enough to be reached before the memory is exhausted. */
const maxEventsPerStep = 5000

export class EngineHistory {
  readonly events: NodeEvent[] = []
  /** The longest sequence of commands that any node has applied. */
  readonly applied: string[] = []
  /** The node that acknowledged each command. */
  readonly acknowledged: Map<string, number> = new Map()
  /** The leader of each term, by its description. */
  readonly leaders: Map<string, number> = new Map()
  /** Description of the first violation found, and the error behind it. */
  failure: string | undefined
  rule: Rule | undefined
  cause: unknown
  readonly #timeline: Timeline
  readonly #proposed = new Set<string>()
  /** The node that first applied each of {@link applied}. */
  readonly #witnesses = new Map<string, number>()

  constructor(timeline: Timeline) {
    this.#timeline = timeline
  }

  fail(message: string): void {
    this.failure ??= message
  }

  /** Reports a violation by node `id`, with the events of its last term and of the commands in `offense`. */
  blame(rule: Rule, id: number, offense: string, cause?: unknown): void {
    if (this.failure !== undefined) return
    const own = this.events.filter((event) => event.id === id)
    const current = own.findLast(({ terms }) => terms)?.terms ?? []
    const term = current.reduce<Term>((a, b = a) => (compareTerms(a, b) > 0 ? a : b), 0)
    const isInTerm = ({ terms }: NodeEvent) => terms?.some((other = 0) => compareTerms(other, term) === 0)
    const recent = own.slice(Math.max(0, own.findIndex(isInTerm) - 1))
    const related = withoutRepeats(recent.reverse())
    for (const command of commandsIn(offense.split('\n')[0] ?? '').slice(0, 2)) {
      const hasCommand = ({ text, detail = text }: NodeEvent) => commandsIn(detail).includes(command)
      const since = this.events.slice(this.events.findIndex(hasCommand))
      related.push(
        ...withoutRepeats(since.filter((event) => hasCommand(event) && !event.text.startsWith('sends'))),
      )
      related.push(...withoutRepeats(since.filter(({ text }) => /^(leads|gets|starts)/.test(text))))
    }
    const lines = this.events.filter((event) => related.includes(event)).map(formatEvent)
    this.failure = [`${rule} violated: node ${id} ${offense}`, 'Related events:', ...lines].join('\n')
    this.rule = rule
    this.cause = cause
  }

  record(id: number, text: string, details?: EventDetails): void {
    const { step } = this.#timeline
    this.events.push({ step, id, text, ...details })
    if (this.events.at(-maxEventsPerStep)?.step === step)
      this.blame(
        'Liveness',
        id,
        `is part of a message storm: one step had ${maxEventsPerStep} events. Check for a loop of replies`,
      )
  }

  recordProposal(id: number, command: string): void {
    this.#proposed.add(command)
    this.record(id, `is asked to propose ${command}`)
  }

  isApplied(command: string): boolean {
    return this.#witnesses.has(command)
  }

  /** Returns whether the term had no leader before. */
  recordLeader(id: number, term: Term): boolean {
    const name = formatTerm(term)
    const other = this.leaders.get(name)
    if (other === id) return false
    this.record(id, `leads in ${name}`, { terms: [term] })
    if (other === undefined) this.leaders.set(name, id)
    else
      this.blame(
        'Election Safety',
        id,
        `became the leader in ${name}, in which node ${other} was already elected`,
      )
    return other === undefined
  }

  /** Returns the last of `commands`, if no node had applied it before. */
  recordApplied(id: number, commands: readonly string[]): string | undefined {
    let newest: string | undefined
    for (let position = 0; position < commands.length && this.failure === undefined; position++) {
      const command = commands[position] as string
      const agreed = this.applied[position]
      if (command === agreed && agreed !== undefined) continue
      if (!this.#proposed.has(command))
        this.blame(
          'Node Interface',
          id,
          `applied ${formatValue(command)}, which was never proposed. \`applied\` must list only the strings ` +
            'that were passed to `propose`, without no-op entries',
        )
      else if (commands.indexOf(command) < position)
        this.blame('State Machine Safety', id, `applied ${command} twice`)
      else if (agreed !== undefined)
        this.blame(
          'State Machine Safety',
          id,
          `applied ${command} as command number ${position + 1}, where node ${this.#witnesses.get(agreed)} had ` +
            `applied ${agreed}. One of them was not committed, or \`applied\` omits entries or a snapshot`,
        )
      else {
        newest = command
        this.applied.push(command)
        this.#witnesses.set(command, id)
        this.record(id, `applies ${command}`)
      }
    }
    return newest
  }

  /** Checks acknowledgements that precede a command which has since been applied. */
  checkSurvival(acknowledged: readonly (readonly [command: string, id: number])[]): void {
    for (const [command, id] of acknowledged)
      if (!this.isApplied(command))
        this.blame(
          'Commit Quorum',
          id,
          `acknowledged ${command}, but that command was lost. The promise that \`propose\` returns ` +
            'must not be fulfilled before the command is committed. Return no promise if the engine cannot tell',
        )
  }
}

export function formatTerm(term: Term): string {
  return typeof term === 'number' ? `term ${term}` : `ballot (${formatBallot(term)})`
}

export function formatMessage(bytes: Uint8Array, maxLength: number): string {
  const options = { breakLength: Number.POSITIVE_INFINITY, compact: true, depth: 3, maxArrayLength: 4 }
  const text = inspect(deserialize(bytes), options)
  return text.length > maxLength ? `${text.slice(0, maxLength)}...` : text
}

export function formatEvent({ step, id, text, detail, claim }: NodeEvent): string {
  const suffix = detail instanceof Uint8Array ? formatMessage(detail, maxDetailLength) : detail
  const claiming = claim ? `, claiming ${formatClaim(claim)}` : ''
  return formatStep(step, `node ${id} ${text}${claiming}${suffix === undefined ? '' : `: ${suffix}`}`)
}

/** Returns the first few events, with only one message of each kind on each link, so that heartbeats do not fill them. */
function withoutRepeats(events: readonly NodeEvent[]): NodeEvent[] {
  const isRepeat = (a: NodeEvent, b: NodeEvent) => a.id === b.id && a.text === b.text && a.kind === b.kind
  return events
    .filter((event) => events.find((other) => isRepeat(event, other)) === event)
    .slice(0, shownEvents)
}
