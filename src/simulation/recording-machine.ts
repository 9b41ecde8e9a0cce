/** Wraps the application's state machine and records each applied command in the history. */

import type { Machine } from '../cluster/index.ts'
import { PrefixReader } from '../cluster/internal.ts'
import { encodeFields, FieldReader } from '../codec/index.ts'
import type { History } from './history.ts'

/** A command with a number that is unique within the simulation. */
export interface NumberedCommand<C> {
  readonly number: number
  readonly command: C
}

export class RecordingMachine<C, R> implements Machine<NumberedCommand<C>, R> {
  /** Number of commands applied to the state, including those loaded from a snapshot. */
  count = 0
  readonly #id: number
  readonly #machine: Machine<C, R>
  readonly #history: History

  constructor(id: number, machine: Machine<C, R>, history: History) {
    this.#id = id
    this.#machine = machine
    this.#history = history
  }

  async apply({ number, command }: NumberedCommand<C>): Promise<R> {
    const result = await this.#machine.apply(command)
    this.#history.recordApplied(this.count, { number, member: this.#id, result })
    this.count += 1
    return result
  }

  /** Serializes the command count, followed by the wrapped machine's state. */
  save(): Iterable<Uint8Array> | AsyncIterable<Uint8Array> {
    const header = encodeFields([this.count])
    const state = this.#machine.save()
    if (Array.isArray(state)) return [header, ...state]
    return (async function* () {
      yield header
      yield* state
    })()
  }

  async load(data: AsyncIterable<Uint8Array>): Promise<void> {
    const reader = new PrefixReader(data)
    const header = (await reader.take(8)) as Uint8Array
    await this.#machine.load(reader.rest())
    this.count = new FieldReader(header).number()
  }

  /** Returns the entire serialized state, for comparison between members. */
  async state(): Promise<Buffer> {
    const deps: Uint8Array[] = []
    for await (const chunk of this.save()) deps.push(chunk)
    return Buffer.concat(deps)
  }
}
