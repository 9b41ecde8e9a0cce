/**
 * Checks that all members apply the same commands, and that the responses to clients agree with them.
 *
 * All members apply the same sequence of commands, so each operation has a revision in that sequence. The
 * history is linearizable if no operation is ordered before one that had completed when it started.
 */
import type { CommittedCommand, Position } from 'holdfast/state-machine'
import { formatDifference, type Leaves } from './difference.ts'

/** An encoded command with a number that is unique within the run. */
export interface NumberedCommand {
  readonly number: number
  readonly payload: Uint8Array
}

/** A result or state, and a phrase that says where it was seen. */
export interface StateObservation {
  readonly source: string
  readonly leaves: Leaves
}

export class History {
  /** The committed commands, in revision order. */
  readonly commands: CommittedCommand<NumberedCommand>[] = []
  /** The positions at which some member ended a batch, by index. */
  readonly positions: Map<number, Position> = new Map()
  /** The states to compare with the reference machine, by index. */
  readonly states: Map<number, StateObservation[]> = new Map()
  /** Description of the first violation found. */
  failure: string | undefined
  /** The highest revision that a client has seen. New operations must be ordered after it. */
  observed = 0
  readonly #revisions = new Map<number, number>()
  readonly #results = new Map<number, StateObservation>()
  readonly #rejected = new Set<number>()
  readonly #leaders = new Map<number, number>()

  fail(message: string): void {
    this.failure ??= message
  }

  /** Returns the number of commands in the log through `index`. */
  revisionAt(index: number): number {
    return this.commands.findLastIndex((command) => command.index <= index) + 1
  }

  /** Records a batch that was passed to a machine whose state has `revision` commands. */
  recordBatch(
    source: string,
    revision: number,
    commands: readonly CommittedCommand<NumberedCommand>[],
    through: Position,
  ): void {
    for (const [offset, committed] of commands.entries()) {
      const existing = this.commands[revision + offset]
      const { number } = committed.command
      if (committed.revision !== revision + offset + 1)
        this.fail(`${source} applied revision ${committed.revision} after revision ${revision + offset}`)
      else if (existing === undefined) this.#append(source, committed)
      else if (existing.command.number !== number || formatPosition(existing) !== formatPosition(committed))
        this.fail(
          `the members diverged: ${source} applied command ${number} at ${formatPosition(committed)}, ` +
            `but another applied command ${existing.command.number} at ${formatPosition(existing)}`,
        )
    }
    this.recordPosition(source, through)
  }

  recordPosition(source: string, position: Position): void {
    const { index } = position
    const expected = formatPosition({
      ...(this.positions.get(index) ?? position),
      revision: this.revisionAt(index),
    })
    if (formatPosition(position) !== expected)
      this.fail(`the members diverged: ${source} reached ${formatPosition(position)} instead of ${expected}`)
    this.positions.set(index, position)
  }

  recordResult(number: number, result: StateObservation): void {
    const first = this.#results.get(number)
    if (first === undefined) this.#results.set(number, result)
    const difference = first && formatDifference(first.leaves, result.leaves)
    if (difference)
      this.fail(
        `command ${number} returned another result on ${result.source} than on ${first.source}:\n${difference}\n` +
          'Check that applying is deterministic and that a snapshot restores the entire state',
      )
  }

  recordLeader(id: number, term: number): void {
    const other = this.#leaders.get(term) ?? id
    if (other !== id) this.fail(`members ${other} and ${id} were both elected in term ${term}`)
    this.#leaders.set(term, id)
  }

  recordState(index: number, state: StateObservation): void {
    this.states.set(index, [...(this.states.get(index) ?? []), state])
  }

  /** Records that a client was told that its command will never be applied. */
  recordRejected(number: number): void {
    this.#rejected.add(number)
    if (this.#revisions.has(number)) this.fail(`command ${number} was rejected after it was applied`)
  }

  /** Records an acknowledgement. `observedAtStart` is the value of {@link observed} at the first attempt. */
  recordAcknowledged(number: number, observedAtStart: number): void {
    const revision = this.#revisions.get(number)
    if (revision === undefined) this.fail(`command ${number} was acknowledged, but no member applied it`)
    else if (revision <= observedAtStart)
      this.fail(`command ${number} was ordered before a command that had completed when it was proposed`)
    else this.observed = Math.max(this.observed, revision)
  }

  /** Records a read. `observedAtStart` is the value of {@link observed} when it started. */
  recordRead(member: number, revision: number, observedAtStart: number): void {
    if (revision < observedAtStart)
      this.fail(`member ${member} served a stale read: expected revision ${observedAtStart}, got ${revision}`)
    this.observed = Math.max(this.observed, revision)
  }

  #append(source: string, committed: CommittedCommand<NumberedCommand>): void {
    const { number } = committed.command
    if (this.#revisions.has(number)) this.fail(`${source} applied command ${number} twice`)
    if (this.#rejected.has(number)) this.fail(`${source} applied command ${number} after it was rejected`)
    if (committed.time < (this.commands.at(-1)?.time ?? 0))
      this.fail(`the replicated time went backward at command ${number}`)
    this.#revisions.set(number, committed.revision)
    this.commands.push(committed)
  }
}

function formatPosition({ index, term, time, revision, version }: Position): string {
  return `index ${index} (term ${term}, revision ${revision}, time ${time}, version ${version})`
}
