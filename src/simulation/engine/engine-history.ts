/** Records what the nodes of a user's engine do, and checks that they agree on leaders and commands. */
import { formatValue } from '../../base/index.ts'
import { formatTerm, type Term } from '../hosts/claims.ts'
import type { Timeline } from '../hosts/timeline.ts'
import type { Subject } from './explanation.ts'
import type { EventOf, NodeAction, NodeEvent, Origin } from './node-events.ts'
import { type StoredNode, StoreWatcher } from './store-watcher.ts'

/** The values that the `ignore` option of `simulateEngine` accepts. */
export const ignorableRules = [
  'Durability',
  'Valid Writes',
  'Election Safety',
  'Log Matching',
  'Commit Quorum',
  'Leader Completeness',
  'Linearizable Reads',
] as const

/** The rules after whose violation a run of `simulateEngine` can continue. */
export type IgnorableRule = (typeof ignorableRules)[number]

/** The rules that `docs/testing.md` defines, and the one failure that breaks no rule of consensus. */
type Rule = IgnorableRule | 'State Machine Safety' | 'Liveness' | 'Node Interface' | 'Uncaught exception'

/** Far above what a step needs, and low enough to be reached before the memory is exhausted. */
const maxEventsPerStep = 5000

export class EngineHistory {
  /** Ends at the first violation. */
  readonly events: NodeEvent[] = []
  /** The longest sequence of commands that any node has applied. */
  readonly applied: string[] = []
  readonly acknowledged: EventOf<'acknowledge'>[] = []
  /** For each command that a client has seen, the event that first showed it. A read stands for its last command. */
  readonly seen: EventOf<'acknowledge' | 'answer'>[] = []
  /** The leader of each term, by its description. */
  readonly leaders: Map<string, number> = new Map()
  /** Description of the first violation found, and the error behind it. */
  failure: string | undefined
  rule: Rule | undefined
  cause: unknown
  subject: Subject | undefined
  readonly #watchers = new Map<number, StoreWatcher>()
  readonly #timeline: Timeline
  readonly #ignored: readonly Rule[]
  readonly #proposed = new Set<string>()
  /** The commands of {@link seen}. */
  readonly #seenCommands = new Set<string>()
  /** The node that first applied each of {@link applied}. */
  readonly #witnesses = new Map<string, number>()

  constructor(timeline: Timeline, ignored: readonly IgnorableRule[]) {
    this.#timeline = timeline
    this.#ignored = ignored
  }

  fail(message: string): void {
    this.failure ??= message
  }

  blame(rule: Rule, subject: Subject, offense: string, cause?: unknown): void {
    if (this.failure !== undefined || this.#ignored.includes(rule)) return
    this.recordWrites()
    this.failure = `${rule === 'Uncaught exception' ? `${rule} in` : `${rule} violated:`} node ${subject.id} ${offense}`
    this.rule = rule
    this.subject = subject
    this.cause = cause
  }

  /** Adds the starts and writes of `node` to the events. */
  watch(node: StoredNode): void {
    this.#watchers.set(node.id, new StoreWatcher(node))
  }

  recordWrites(): void {
    if (this.failure !== undefined) return
    const { step } = this.#timeline
    for (const [id, watcher] of this.#watchers) {
      const action = watcher.look(step)
      if (action) this.events.push({ at: this.events.length, step, id, ...action })
    }
  }

  record<Action extends NodeAction>(id: number, action: Action): Action & Origin {
    // These two can happen in the middle of a write.
    if (action.kind !== 'disk error' && action.kind !== 'halt') this.recordWrites()
    const { step } = this.#timeline
    const event = { at: this.events.length, step, id, ...action }
    if (this.failure === undefined) this.events.push(event)
    if (this.events.at(-maxEventsPerStep)?.step === step)
      this.blame(
        'Liveness',
        { id },
        `is part of a message storm: one step had ${maxEventsPerStep} events. Check for a loop of replies`,
      )
    return event
  }

  recordProposal(id: number, command: string): void {
    this.#proposed.add(command)
    this.record(id, { kind: 'propose', command })
  }

  recordAcknowledgement(id: number, command: string): void {
    const acknowledgement = this.record(id, { kind: 'acknowledge', command })
    this.acknowledged.push(acknowledgement)
    if (!this.#seenCommands.has(command)) this.#see(acknowledgement)
  }

  /** `commands` must have passed {@link recordApplied}, so a read that contains the last of them contains all. */
  recordAnswer(id: number, commands: readonly string[]): void {
    const command = commands.at(-1)
    if (command !== undefined && !this.#seenCommands.has(command))
      this.#see(this.record(id, { kind: 'answer', command }))
  }

  isApplied(command: string): boolean {
    return this.#witnesses.has(command)
  }

  /** Returns whether the term had no leader before. */
  recordLeader(id: number, term: Term): boolean {
    const name = formatTerm(term)
    const other = this.leaders.get(name)
    this.record(id, { kind: 'lead', term })
    if (other === undefined) this.leaders.set(name, id)
    else if (other !== id)
      this.blame(
        'Election Safety',
        { id, election: term },
        `became the leader in ${name}, in which node ${other} was already elected`,
      )
    return other === undefined
  }

  /** Returns the last of `commands`, if no node had applied it before. */
  recordApplied(id: number, commands: readonly string[], verb: string): string | undefined {
    let newest: string | undefined
    for (let position = 0; position < commands.length && this.failure === undefined; position++) {
      const command = commands[position] as string
      const agreed = this.applied[position]
      if (command === agreed && agreed !== undefined) continue
      if (!this.#proposed.has(command))
        this.blame(
          'Node Interface',
          { id },
          `${verb} ${formatValue(command)}, which was never proposed. \`applied\` must list only the strings ` +
            'that were passed to `propose`, without no-op entries',
        )
      else if (commands.indexOf(command) < position)
        this.blame('State Machine Safety', { id, commands: [command] }, `${verb} ${command} twice`)
      else if (agreed !== undefined)
        this.blame(
          'State Machine Safety',
          { id, commands: [agreed, command] },
          `${verb} ${command} as command number ${position + 1}, where node ${this.#witnesses.get(agreed)} had ` +
            `applied ${agreed}. One of them was not committed, or \`applied\` omits entries or a snapshot`,
        )
      else {
        newest = command
        this.applied.push(command)
        this.#witnesses.set(command, id)
      }
    }
    return newest
  }

  /** @param count The length of {@link seen} when the read began. */
  checkRead(read: NodeEvent, count: number, result: readonly string[]): void {
    const returned = new Set(result)
    const missed = this.seen.slice(0, count).findLast(({ command }) => !returned.has(command))
    if (missed === undefined) return
    const missing = missed.command
    const isInDoubt = !this.isApplied(missing)
    const doubt = isInDoubt ? '. No node has applied it, so the acknowledgement may be at fault' : ''
    const shown = missed.kind === 'answer' ? 'returned from another read' : 'acknowledged'
    this.blame(
      'Linearizable Reads',
      { id: read.id, read: { start: read, missing }, commands: isInDoubt ? [missing] : [] },
      `answered a read at step ${this.#timeline.step} without ${missing}, which node ${missed.id} ` +
        `had ${shown} before the read began at step ${read.step}${doubt}`,
    )
  }

  /** Checks the first `count` acknowledgements, which precede a command that has since been applied. */
  checkSurvival(count: number): void {
    const lost = this.acknowledged.slice(0, count).find(({ command }) => !this.isApplied(command))
    if (lost === undefined) return
    const { command, id } = lost
    this.blame(
      'Commit Quorum',
      { id, commands: [command], until: lost },
      `acknowledged ${command}, but that command was lost. The promise that \`propose\` returns ` +
        'must not be fulfilled before the command is committed. Return no promise if the engine cannot tell',
    )
  }

  #see(event: EventOf<'acknowledge' | 'answer'>): void {
    this.seen.push(event)
    this.#seenCommands.add(event.command)
  }
}
