/** The user's state machine on one simulated member, with a witness that tells the history what it applies. */
import { HeadedData } from '../cluster/headed-data.ts'
import type { Machine } from '../cluster/index.ts'
import { encodeParts, PartReader } from '../codec/index.ts'
import type { History } from './history.ts'

/** No two have the same number. */
export interface NumberedCommand<C> {
  readonly number: number
  readonly command: C
}

export class Witness<C, R> implements Machine<NumberedCommand<C>, R> {
  /** How many commands the state has. */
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
    this.#history.applied(this.count, { number, by: this.#id, result })
    this.count += 1
    return result
  }

  /** The state follows the number of its commands. */
  save(): Iterable<Uint8Array> | AsyncIterable<Uint8Array> {
    const head = encodeParts([this.count])
    const state = this.#machine.save()
    if (Array.isArray(state)) return [head, ...state]
    return (async function* () {
      yield head
      yield* state
    })()
  }

  async load(data: AsyncIterable<Uint8Array>): Promise<void> {
    const headed = new HeadedData(data)
    const head = (await headed.take(8)) as Uint8Array
    await this.#machine.load(headed.rest())
    this.count = new PartReader(head).number()
  }

  /** The whole state, to be compared. */
  async state(): Promise<Buffer> {
    const parts: Uint8Array[] = []
    for await (const part of this.save()) parts.push(part)
    return Buffer.concat(parts)
  }
}
