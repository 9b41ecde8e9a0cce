/** Deduplication by the caller's idempotency key. */
import { copyResult } from './copy-result.ts'
import { keyDigestBytes } from './envelope.ts'

/** Number of most recent idempotency keys that are remembered. It is part of the replicated format. */
export const idempotencyWindow = 200_000

const maxResultBytes = 16 * 1024 * 1024
const overheadBytes = 128

/** The digests of the most recent keys. Identical on every replica. */
export class KeyWindow {
  readonly #keys = new Set<string>()
  // Reuse one iterator, because a new one would scan the slots of all deleted keys.
  readonly #oldest = this.#keys.values()

  constructor(encoded: Uint8Array) {
    const buffer = Buffer.from(encoded)
    for (let offset = 0; offset < buffer.length; offset += keyDigestBytes)
      this.#keys.add(buffer.toString('latin1', offset, offset + keyDigestBytes))
  }

  /** Adds `key`, or returns false if it is already present. */
  add(key: string): boolean {
    if (this.#keys.has(key)) return false
    this.#keys.add(key)
    if (this.#keys.size > idempotencyWindow) this.#keys.delete(this.#oldest.next().value as string)
    return true
  }

  encode(): Uint8Array {
    return Buffer.from([...this.#keys].join(''), 'latin1')
  }
}

/**
 * Recent results by key digest, for answering retries. Local to one replica and never stored. It keeps and returns
 * copies, because each caller owns its result.
 */
export class ResultCache {
  readonly #results = new Map<string, { readonly value: unknown; readonly bytes: number }>()
  readonly #oldest = this.#results.keys()
  #bytes = 0

  get(key: string): { readonly value: unknown } | undefined {
    const result = this.#results.get(key)
    return result && copyResult(result.value, maxResultBytes)
  }

  set(key: string, value: unknown): void {
    this.#delete(key)
    const copy = copyResult(value, maxResultBytes - overheadBytes)
    if (copy === undefined) return
    const bytes = overheadBytes + copy.bytes
    this.#results.set(key, { value: copy.value, bytes })
    this.#bytes += bytes
    while (this.#bytes > maxResultBytes) this.#delete(this.#oldest.next().value as string)
  }

  #delete(key: string): void {
    this.#bytes -= this.#results.get(key)?.bytes ?? 0
    this.#results.delete(key)
  }
}
