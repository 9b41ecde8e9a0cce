/** Wraps the application's state machine and records each applied command in the history. */

import type { Position, SimpleMachine } from '../cluster/index.ts'
import { encodeFields, FieldReader } from '../codec/index.ts'
import type { History } from './history.ts'
import { PrefixReader } from './prefix-reader.ts'

/** A command with a number that is unique within the simulation. */
export interface NumberedCommand<C> {
  readonly number: number
  readonly command: C
}

export class RecordingMachine<C, R> implements SimpleMachine<NumberedCommand<C>, R> {
  /** Number of commands applied to the state, including those loaded from a snapshot. */
  count = 0
  readonly #id: number
  readonly #machine: SimpleMachine<C, R>
  readonly #history: History

  constructor(id: number, machine: SimpleMachine<C, R>, history: History) {
    this.#id = id
    this.#machine = machine
    this.#history = history
  }

  async apply({ number, command }: NumberedCommand<C>, at: Position): Promise<R> {
    const result = await this.#machine.apply(command, at)
    this.#history.recordApplied(this.count, { number, member: this.#id, result })
    this.count += 1
    return result
  }

  /** Serializes the command count, followed by the wrapped machine's state. */
  save(at: Position): Iterable<Uint8Array> | AsyncIterable<Uint8Array> {
    const header = encodeFields([this.count])
    const state = this.#machine.save(at)
    if (Array.isArray(state)) return [header, ...state]
    return (async function* () {
      yield header
      yield* state
    })()
  }

  async load(data: AsyncIterable<Uint8Array>, at: Position): Promise<void> {
    const reader = new PrefixReader(data)
    const header = (await reader.take(8)) as Uint8Array
    await this.#machine.load(reader.rest(), at)
    this.count = new FieldReader(header).number()
  }

  /** Returns the entire serialized state, for comparison between members. */
  async state(): Promise<Buffer> {
    const chunks: Uint8Array[] = []
    for await (const chunk of this.save({ index: 0, term: 0, time: 0, revision: this.count, version: 1 }))
      chunks.push(chunk)
    return Buffer.concat(chunks)
  }
}
