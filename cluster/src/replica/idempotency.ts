/** Deduplication by the caller's idempotency key. */
import { copyResult } from './copy-result.ts'
import { keyDigestBytes } from './envelope.ts'

/** Number of most recent idempotency keys that are remembered. It is part of the replicated format. */
export const idempotencyWindow = 200_000

const maxResultBytes = 16 * 1024 * 1024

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
    return result && tryToCopy(result.value)
  }

  set(key: string, value: unknown): void {
    this.#delete(key)
    const bytes = 128 + estimateBytes(value)
    const copy = bytes <= maxResultBytes ? tryToCopy(value) : undefined
    if (copy === undefined) return
    this.#results.set(key, { value: copy.value, bytes })
    this.#bytes += bytes
    while (this.#bytes > maxResultBytes) this.#delete(this.#oldest.next().value as string)
  }

  #delete(key: string): void {
    this.#bytes -= this.#results.get(key)?.bytes ?? 0
    this.#results.delete(key)
  }
}

/** A result that is nested too deeply, or whose memory is detached, counts as lost and must not stop the replica. */
function tryToCopy(value: unknown): { readonly value: unknown } | undefined {
  try {
    return { value: copyResult(value) }
  } catch {
    return undefined
  }
}

/** Estimates the memory that a result retains. The depth is limited because results may be cyclic. */
function estimateBytes(value: unknown, depth = 4): number {
  if (typeof value === 'string') return 2 * value.length
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return value.byteLength
  if (typeof value !== 'object' || value === null || depth === 0) return 8
  let bytes = 32
  for (const item of value instanceof Map || value instanceof Set ? value : Object.values(value))
    bytes += estimateBytes(item, depth - 1)
  return bytes
}
