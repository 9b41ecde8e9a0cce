/**
 * The end of an engine's log, in memory. New entries are sent and applied from here, so a member that keeps up
 * never reads its log. It runs ahead of the store, which receives an entry only when the Ready is saved.
 *
 * The data of an entry is shared with the messages that carry it, so nobody may change it.
 */

import assert from 'node:assert/strict'
import type { EtcdRaftStorage } from 'holdfast/raft'
import type { EngineEntry } from './engine.ts'

type StoredEntries = Pick<
  EtcdRaftStorage<Uint8Array, unknown>,
  'entries' | 'term' | 'firstIndex' | 'lastIndex'
>

/** The limit for the entries that are stored but not applied yet. */
const maxBytes = 16 * 1024 * 1024
/** The data of a small entry can keep a whole slab alive. */
const entryOverheadBytes = 8 * 1024

export class RecentEntries {
  readonly #stored: StoredEntries
  /** Consecutive entries. */
  readonly #entries: EngineEntry[] = []
  #bytes = 0

  constructor(stored: StoredEntries) {
    this.#stored = stored
  }

  /** Replaces the entries from the first of `entries` on. */
  append(entries: readonly EngineEntry[]): void {
    const from = entries[0]?.index
    if (from === undefined) return
    while ((this.#entries.at(-1)?.index ?? 0) >= from)
      this.#bytes -= sizeOf(this.#entries.pop() as EngineEntry)
    assert((this.#entries.at(-1)?.index ?? from - 1) === from - 1, 'the entries are consecutive')
    for (const entry of entries) {
      this.#entries.push(entry)
      this.#bytes += sizeOf(entry)
    }
    if (this.#bytes > maxBytes)
      this.#dropWhile((entry) => this.#bytes > maxBytes / 2 && this.#isStored(entry))
  }

  /** Forgets the entries through `index`, which must be stored. */
  release(index: number): void {
    this.#dropWhile((entry) => entry.index <= index)
  }

  /** Forgets all entries, because a snapshot replaces them. */
  clear(): void {
    this.#dropWhile(() => true)
  }

  /** Returns the entries in memory from `from` on, up to `to` or until they reach `maxBytes`. */
  slice(from: number, to: number, maxBytes: number = Number.POSITIVE_INFINITY): EngineEntry[] {
    const first = this.#entries[0]?.index ?? 0
    const entries: EngineEntry[] = []
    for (let index = from, bytes = 0; index >= first && index < to && bytes < maxBytes; index++) {
      const entry = this.#entries[index - first]
      if (entry === undefined) break
      entries.push(entry)
      bytes += entry.data.length
    }
    return entries
  }

  /** Returns the entries in `[from, to)`, and reads those that are not in memory. Fails like the store. */
  read(from: number, to: number): EngineEntry[] {
    const storedTo = Math.min(to, this.#entries[0]?.index ?? to)
    if (storedTo <= from) return this.slice(from, to)
    const stored = this.#stored
      .entries(from, storedTo)
      .map((entry) => ({ ...entry, data: entry.data ?? new Uint8Array() }))
    return [...stored, ...this.slice(storedTo, to)]
  }

  #isStored({ index, term }: EngineEntry): boolean {
    const stored = this.#stored
    return index < stored.firstIndex() || (index <= stored.lastIndex() && stored.term(index) === term)
  }

  #dropWhile(mayDrop: (entry: EngineEntry) => boolean): void {
    let count = 0
    for (const entry of this.#entries) {
      if (!mayDrop(entry)) break
      this.#bytes -= sizeOf(entry)
      count += 1
    }
    this.#entries.splice(0, count)
  }
}

function sizeOf({ data }: EngineEntry): number {
  return data.length + entryOverheadBytes
}
