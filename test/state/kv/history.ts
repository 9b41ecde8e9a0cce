/**
 * Generates random logs. The key set is small, so that commands conflict, and time advances, so that keys
 * expire.
 */
import type {
  ModelCommand,
  ModelEntry,
} from '../../../conformance/src/holdfast/subjects/state-machine-model.ts'
import type { SeededRandom } from '../../../failpoints/index.ts'

const weights = {
  put: 30,
  putWithTtl: 16,
  delete: 10,
  cas: 26,
  touch: 8,
  noop: 6,
  conditional: 6,
  invalid: 2,
  quota: 3,
} as const
/** Keys shared by all generated logs. */
const logKeys = ['a', 'b', 'c', 'd', 'e', 'f', 'ключ', 'long-key-long-key-long-key'] as const
const values = ['', 'A', 'B', 'C'] as const

/** Generates an unbounded log deterministically from `random`. */
export class LogGenerator {
  readonly #random: SeededRandom
  #index: number
  #term: number
  #time: number

  constructor(
    random: SeededRandom,
    after: { readonly index: number; readonly term: number; readonly clock: number },
  ) {
    this.#random = random
    this.#index = after.index
    this.#term = Math.max(after.term, 1)
    this.#time = after.clock
  }

  entry(): ModelEntry {
    this.#index += 1
    if (this.#random.chance(0.03)) this.#term += this.#random.integer(1, 2)
    // Time only advances, but some entries carry a stale timestamp or none.
    if (this.#random.chance(0.6)) this.#time += this.#random.integer(0, 40)
    const entry = { index: this.#index, term: this.#term, command: this.#command() }
    if (this.#random.chance(0.2)) return entry
    return { ...entry, time: Math.max(0, this.#time - (this.#random.chance(0.1) ? 30 : 0)) }
  }

  entries(count: number): ModelEntry[] {
    return Array.from({ length: count }, () => this.entry())
  }

  #command(): ModelCommand {
    const kind = this.#random.weighted(weights)
    const key = this.#random.pick(logKeys)
    switch (kind) {
      case 'put':
        return { kind, key, value: this.#value() }
      case 'putWithTtl':
        return { kind: 'put', key, value: this.#value(), ttlMs: this.#random.integer(1, 120) }
      case 'delete':
        return { kind, key }
      case 'cas': {
        const expected = this.#random.chance(0.3) ? null : this.#random.pick(values)
        const ttl = this.#random.chance(0.3) ? { ttlMs: this.#random.integer(1, 120) } : {}
        return { kind, key, expected, value: this.#random.pick(values), ...ttl }
      }
      case 'touch':
        return { kind, key, ttlMs: this.#random.integer(1, 200) }
      case 'quota':
        return { kind, quotaBytes: this.#random.pick([0, 0, 8, 40, 5_000]) }
      case 'noop':
        return { kind }
      case 'conditional': {
        const condition = { key, expected: this.#random.pick(values) }
        return this.#random.chance(0.5)
          ? { kind: 'delete', ...condition }
          : { kind: 'touch', ttlMs: 50, ...condition }
      }
      case 'invalid':
        return { kind: 'put', key: this.#random.pick(['', 'k'.repeat(1025), 'ttl']), value: 'x', ttlMs: 0 }
      default:
        return kind satisfies never
    }
  }

  #value(): string {
    if (this.#random.chance(0.04)) return 'x'.repeat(this.#random.integer(1_000, 9_000))
    return this.#random.pick(values)
  }
}
