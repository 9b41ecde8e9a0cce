/** Delivers changes to consumers without ever making a write wait for them. */
import { checkBytes, checkOptions, checkPositive, invalidArgument } from '../../../base/index.ts'
import type { BatchPlan, KeyChange } from '../commands/plan-batch.ts'
import type { ReadValue } from '../types.ts'
import { asBuffer, scanState, toReadValue } from './reads.ts'
import type { VisibleState } from './visible-state.ts'

/** A key with its value and metadata. The buffers belong to the caller. */
export interface KeyValueEntry extends ReadValue {
  readonly key: Buffer
}

/** A watch event. `revision` is that of the latest applied command, because an expiry does not take one. */
export type WatchEvent =
  /** All current entries under the prefix, in key order. They replace everything reported earlier. */
  | { readonly kind: 'reset'; readonly revision: number; readonly entries: readonly KeyValueEntry[] }
  | ({ readonly kind: 'put'; readonly revision: number } & KeyValueEntry)
  | { readonly kind: 'delete' | 'expire'; readonly revision: number; readonly key: Buffer }

/** Cancels a watch, and limits its buffer. */
export interface WatchOptions {
  /** Ends the watch. The iteration then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined
  /** Memory limit for unread events. Above it, they are dropped in favor of a `reset`. Default: 16 MiB. */
  readonly maxBufferBytes?: number | undefined
}

/** Approximate memory of a queued event, apart from its key and value. */
const eventOverheadBytes = 512

/** Combines a key and the result of reading it, without copying either. */
export function toKeyValueEntry(key: Uint8Array, read: ReadValue): KeyValueEntry {
  return { key: asBuffer(key), ...read }
}

export class Watchers {
  readonly #watchers = new Set<Watcher>()
  readonly #onReadError: (error: unknown) => void

  /** @param onReadError Receives the error of each failed read of the state. */
  constructor(onReadError: (error: unknown) => void) {
    this.#onReadError = onReadError
  }

  /** Whether any watcher needs the changes of the next batch. */
  get isActive(): boolean {
    return this.#watchers.size > 0
  }

  /** @param state Returns the live state, or `undefined` once the store is closed. */
  watch(
    state: () => VisibleState | undefined,
    prefix: Uint8Array,
    options: WatchOptions,
  ): AsyncGenerator<WatchEvent, void, undefined> {
    checkBytes('prefix', prefix)
    checkOptions(options, ['signal', 'maxBufferBytes'])
    const { signal, maxBufferBytes = 16 * 1024 * 1024 } = options
    checkPositive('maxBufferBytes', maxBufferBytes)
    if (signal !== undefined && !(signal instanceof AbortSignal))
      throw invalidArgument('signal', 'an `AbortSignal`', signal)
    // A generator runs only from its first `next()`, when the caller may already have reused `prefix`.
    return this.#events(state, new Watcher(new Uint8Array(prefix), maxBufferBytes), signal)
  }

  async *#events(
    state: () => VisibleState | undefined,
    watcher: Watcher,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<WatchEvent, void, undefined> {
    const detach = (): void => {
      this.#watchers.delete(watcher)
      watcher.invalidate()
    }
    signal?.addEventListener('abort', detach)
    try {
      for (let current = state(); current !== undefined; current = state()) {
        signal?.throwIfAborted()
        this.#watchers.add(watcher)
        const event = this.#take(watcher, current)
        if (event === undefined) await watcher.changed()
        else yield event
      }
    } finally {
      signal?.removeEventListener('abort', detach)
      detach()
    }
  }

  #take(watcher: Watcher, state: VisibleState): WatchEvent | undefined {
    try {
      return watcher.take(state)
    } catch (error) {
      this.#onReadError(error)
      throw error
    }
  }

  publish(plan: BatchPlan): void {
    // Forget a watcher that has fallen behind until it reads again, so that an abandoned one costs nothing.
    for (const watcher of this.#watchers) if (!watcher.push(plan)) this.#watchers.delete(watcher)
  }

  /** Makes every watcher look at the state again, because it was replaced or became unavailable. */
  invalidate(): void {
    for (const watcher of this.#watchers) watcher.invalidate()
    this.#watchers.clear()
  }
}

class Watcher {
  readonly #prefix: Uint8Array
  readonly #maxBytes: number
  /** A queue made of two stacks, because `shift` takes linear time on a large array. */
  #incoming: KeyChange[] = []
  #outgoing: KeyChange[] = []
  #bytes = 0
  /** The index of the last reset, or `undefined` if the next event must be one. */
  #resetIndex: number | undefined
  #wake: (() => void) | undefined

  constructor(prefix: Uint8Array, maxBytes: number) {
    this.#prefix = prefix
    this.#maxBytes = maxBytes
  }

  changed(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve
    })
  }

  take(state: VisibleState): WatchEvent | undefined {
    if (this.#resetIndex === undefined) {
      const all = Number.MAX_SAFE_INTEGER
      const range = { prefix: this.#prefix, limit: all, maxBytes: all }
      const { items, at } = scanState(state, state.applied.time, range)
      const entries = items.map((item) => toKeyValueEntry(...item))
      this.#resetIndex = at.index
      return { kind: 'reset', revision: at.revision, entries }
    }
    if (this.#outgoing.length === 0) this.#outgoing = this.#incoming.splice(0).reverse()
    const change = this.#outgoing.pop()
    if (change === undefined) return undefined
    this.#bytes -= changeBytes(change)
    const { kind, key, revision } = change
    if (kind !== 'put') return { kind, revision, key: asBuffer(key) }
    return { kind, revision, ...toKeyValueEntry(key, toReadValue(change)) }
  }

  /** Queues the matching changes of a batch. Returns false if a reset is needed instead. */
  push({ after, changes }: BatchPlan): boolean {
    // A batch is readable before its write resolves, so the last reset may already include it.
    if (after.index === this.#resetIndex) return true
    const matching = changes?.filter(({ key }) => this.#matches(key))
    for (const change of matching ?? []) this.#bytes += changeBytes(change)
    if (matching === undefined || this.#bytes > this.#maxBytes) {
      this.invalidate()
      return false
    }
    for (const change of matching) this.#incoming.push(copyChange(change))
    if (matching.length > 0) this.#wake?.()
    return true
  }

  invalidate(): void {
    this.#incoming = []
    this.#outgoing = []
    this.#bytes = 0
    this.#resetIndex = undefined
    this.#wake?.()
  }

  #matches(key: Uint8Array): boolean {
    return this.#prefix.every((byte, offset) => key[offset] === byte)
  }
}

function changeBytes(change: KeyChange): number {
  return eventOverheadBytes + change.key.length + (change.kind === 'put' ? change.value.length : 0)
}

/** Copies outside Node's buffer pool, where a small value would retain a whole slab. */
function copyChange(change: KeyChange): KeyChange {
  const key = new Uint8Array(change.key)
  return change.kind === 'put' ? { ...change, key, value: new Uint8Array(change.value) } : { ...change, key }
}
