import type { Position } from 'holdfast/state-machine'
import type { SimpleMachine } from '../src/replica/index.ts'

export interface Put {
  readonly key: string
  readonly value: string
}

/** Key-value state machine whose `apply` returns the total number of puts. */
export class Puts implements SimpleMachine<Put, number> {
  readonly values = new Map<string, string>()
  count = 0
  /** The replicated time of the last put. */
  time = 0

  apply({ key, value }: Put, at?: Position): number {
    if (value === 'throw') throw new Error('no such value')
    this.values.set(key, value)
    this.count += 1
    this.time = at?.time ?? 0
    return this.count
  }

  checksum(): number {
    return this.count
  }

  save(): Uint8Array[] {
    return [Buffer.from(JSON.stringify([this.count, ...this.values]))]
  }

  async load(data: AsyncIterable<Uint8Array>): Promise<void> {
    const chunks: Uint8Array[] = []
    for await (const chunk of data) chunks.push(chunk)
    const [count, ...values] = JSON.parse(Buffer.concat(chunks).toString())
    this.count = count
    this.values.clear()
    for (const [key, value] of values) this.values.set(key, value)
  }
}
