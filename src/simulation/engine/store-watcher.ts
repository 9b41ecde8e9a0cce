/**
 * Derives the writes of a node, and when they become durable, by comparing images of its store. That is slow, so
 * only the last replay of a failure is watched.
 */
import { isDeepStrictEqual } from 'node:util'
import type { DurableStore } from '../hosts/durable-store.ts'
import type { StoredEntry, StoredState } from '../hosts/stored-state.ts'
import type { NodeAction, StoreImage, Write } from './node-events.ts'

export interface StoredNode {
  readonly id: number
  readonly durable: DurableStore
  /** The state with all writes, unless the store is closed or poisoned. */
  readonly open: StoredState | undefined
  /** The number of writes that the node has begun. */
  readonly writes: number
}

export class StoreWatcher {
  readonly #node: StoredNode
  #seen: { durable: DurableStore; writes: number; flushes: number; image: StoreImage } | undefined
  #pending: Write[] = []

  constructor(node: StoredNode) {
    this.#node = node
  }

  /** Returns what has happened since the last call. It reads the store, so no write may be in progress. */
  look(step: number): NodeAction | undefined {
    const { durable, writes } = this.#node
    const { flushes } = durable.disk
    // Each process has a new disk.
    const seen = this.#seen?.durable === durable ? this.#seen : undefined
    if (seen?.writes === writes && seen.flushes === flushes) return undefined
    const { open } = this.#node
    if (open === undefined) return undefined
    const image = capture(open, durable)
    this.#seen = { durable, writes, flushes, image }
    if (seen === undefined) {
      this.#pending = []
      return { kind: 'start', after: image }
    }
    const write = compare(seen.image, image)
    if (write) this.#pending.push(write)
    if (seen.flushes !== flushes) {
      const last = this.#pending.findLastIndex(({ after }) => hasReached(durable.state, after))
      for (const { outcome } of this.#pending.splice(0, last + 1)) outcome.durableStep = step
    }
    return write
  }
}

/**
 * Captures an image of the store. Durable entries are read from a copy of the disk, because a read from an
 * idle journal would restart its idle timer and so change the run. The remaining entries can be read from the
 * open store, because a journal with entries that are not yet durable is not idle.
 */
function capture(state: StoredState, durable: DurableStore): StoreImage {
  const { term, vote, round, snapshotIndex } = state
  const { firstIndex, durableIndex, nextIndex } = state.log
  const entries = new Array<StoredEntry | undefined>(nextIndex)
  for (let index = firstIndex; index < nextIndex; index++)
    entries[index] = (index < durableIndex ? durable.state : state).entry(index)
  return { term, vote, round, firstIndex, snapshotIndex, entries, summary: state.describe() }
}

function compare(before: StoreImage, after: StoreImage): Write | undefined {
  if (isDeepStrictEqual(before, after)) return undefined
  let from = after.firstIndex
  while (from < after.entries.length && isDeepStrictEqual(before.entries[from], after.entries[from])) from++
  return { kind: 'write', before, after, from, outcome: {} }
}

function hasReached(state: StoredState, image: StoreImage): boolean {
  const { firstIndex, nextIndex } = state.log
  return (
    state.snapshotIndex >= image.snapshotIndex &&
    isDeepStrictEqual(
      [state.term, state.vote, state.round, firstIndex, nextIndex, state.entry(Math.max(0, nextIndex - 1))],
      [image.term, image.vote, image.round, image.firstIndex, image.entries.length, image.entries.at(-1)],
    )
  )
}
