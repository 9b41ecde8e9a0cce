// The state machine of each group: a list of strings in memory.
import { json } from 'node:stream/consumers'
import type { CommittedCommand, StateMachine } from 'holdfast/state-machine'

/** A quota in characters, which keeps a snapshot small enough for one JSON.stringify and one message. */
const maxSize = 1_000_000
const sizeOf = (item: string) => JSON.stringify(item).length + 1

/** A command is a string to append. Its result is `false` if the list is full. */
export class ListMachine implements StateMachine<string, boolean> {
  items: string[] = []
  #size = 0

  /** The node encodes each command before it proposes it, so `applyBatch` sees only strings. */
  readonly codec = {
    encode(command: string) {
      if (typeof command !== 'string') throw new TypeError('A command must be a string')
      return Buffer.from(JSON.stringify(command))
    },
    decode: (bytes: Uint8Array): string => JSON.parse(Buffer.from(bytes).toString()),
  }

  applyBatch(commands: readonly CommittedCommand<string>[]) {
    return commands.map(({ command }) => this.#append(command))
  }

  snapshot() {
    return { data: Buffer.from(JSON.stringify(this.items)) }
  }

  async restore(data: AsyncIterable<Uint8Array>) {
    this.items = (await json(data)) as string[]
    this.#size = this.items.reduce((size, item) => size + sizeOf(item), 0)
  }

  /** Every node refuses the same commands, because the quota depends only on the state. */
  #append(item: string): boolean {
    if (this.#size + sizeOf(item) > maxSize) return false
    this.items.push(item)
    this.#size += sizeOf(item)
    return true
  }
}
