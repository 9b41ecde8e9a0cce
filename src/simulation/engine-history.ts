/** Records what the nodes of a user's engine do, and checks that they agree on leaders and commands. */
import { inspect } from 'node:util'
import { deserialize } from 'node:v8'
import { formatValue } from '../base/index.ts'
import type { Ballot } from '../paxos/index.ts'
import { formatBallot } from '../paxos/index.ts'
import { formatStep, type Timeline } from './timeline.ts'

/** Something that a node did. Two runs of one seed must have equal events, apart from `detail`. */
export interface NodeEvent {
  readonly step: number
  readonly id: number
  readonly text: string
  /** A serialized message or the text of an error, which may contain random ids. */
  readonly detail: Uint8Array | string | undefined
}

const shownEvents = 10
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

  /** Reports a violation by node `id`, together with its last events. */
  blame(id: number, offense: string, cause?: unknown): void {
    if (this.failure !== undefined) return
    const events = this.events.filter((event) => event.id === id).slice(-shownEvents)
    this.failure = [`node ${id} ${offense}`, `Last events of node ${id}:`, ...events.map(formatEvent)].join(
      '\n',
    )
    this.cause = cause
  }

  record(id: number, text: string, detail?: Uint8Array | string): void {
    const { step } = this.#timeline
    this.events.push({ step, id, text, detail })
    if (this.events.at(-maxEventsPerStep)?.step === step)
      this.blame(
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
  recordLeader(id: number, term: number | Ballot): boolean {
    const name = formatTerm(term)
    const other = this.leaders.get(name)
    if (other === id) return false
    this.record(id, `leads in ${name}`)
    if (other === undefined) this.leaders.set(name, id)
    else this.blame(id, `became the leader in ${name}, in which node ${other} was already elected`)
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
          id,
          `applied ${formatValue(command)}, which was never proposed. \`applied\` must list only the strings ` +
            'that were passed to `propose`, without no-op entries',
        )
      else if (commands.indexOf(command) < position) this.blame(id, `applied ${command} twice`)
      else if (agreed !== undefined)
        this.blame(
          id,
          `applied ${command} as command number ${position + 1}, where node ${this.#witnesses.get(agreed)} had ` +
            `applied ${agreed}. The engine has lost a committed entry, or \`applied\` omits the snapshot`,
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
        this.fail(
          `node ${id} acknowledged ${command}, but that command was lost. The promise that \`propose\` returns ` +
            'must not be fulfilled before the command is committed. Return no promise if the engine cannot tell',
        )
  }
}

export function formatTerm(term: number | Ballot): string {
  return typeof term === 'number' ? `term ${term}` : `ballot (${formatBallot(term)})`
}

export function formatMessage(bytes: Uint8Array, maxLength: number): string {
  const options = { breakLength: Number.POSITIVE_INFINITY, compact: true, depth: 3, maxArrayLength: 4 }
  const text = inspect(deserialize(bytes), options)
  return text.length > maxLength ? `${text.slice(0, maxLength)}...` : text
}

export function formatEvent({ step, id, text, detail }: NodeEvent): string {
  const suffix = detail instanceof Uint8Array ? formatMessage(detail, maxDetailLength) : detail
  return formatStep(step, `node ${id} ${text}${suffix === undefined ? '' : `: ${suffix}`}`)
}

/** Returns a unique command. Its fixed width keeps it from being a part of another. */
export function nameCommand(prefix: string, number: number): string {
  return `${prefix}-${`${number}`.padStart(5, '0')}`
}
