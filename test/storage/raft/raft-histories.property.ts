/** Checks that Raft storage stays recoverable under random crashes and calls, including invalid calls. */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { HoldfastError, type LogId } from '../../../src/base/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { type RaftEntry, RaftStorage } from '../../../src/storage/raft/index.ts'
import { MemorySnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { publish } from './fixtures.ts'

/** A generated call. Indexes and terms are relative to the log, so that about half of the calls are valid. */
type Call =
  | { readonly kind: 'save'; readonly isSync: boolean; readonly saveDraw: SaveDraw }
  | { readonly kind: 'replaceSuffix'; readonly back: number; readonly terms: readonly number[] }
  | { readonly kind: 'truncate'; readonly back: number }
  | { readonly kind: 'purge' | 'install' | 'publish'; readonly position: Position }
  | { readonly kind: 'retain'; readonly count: number }
  | { readonly kind: 'flush' }
  /** Power failure. The log is flushed first if `flushDraw` is even. */
  | { readonly kind: 'crash'; readonly flushDraw: number }

interface SaveDraw {
  readonly hardState:
    | { readonly term: number; readonly vote: number; readonly commitBack: number | undefined }
    | undefined
  readonly snapshot: Position | undefined
  readonly entries: { readonly back: number; readonly terms: readonly number[] }
}

interface Position {
  /** Distance back from the last index. Negative values are past the end of the log. */
  readonly back: number
  /** Offset from the log's term at that index. */
  readonly term: number
}

const optional = <V>(value: fc.Arbitrary<V>): fc.Arbitrary<V | undefined> =>
  fc.option(value, { nil: undefined })
const back = fc.integer({ min: -2, max: 5 })
const position = fc.record({ back, term: fc.constantFrom(0, 0, 0, 1, -1) })
const terms = fc.array(fc.constantFrom(0, 0, 0, 1), { maxLength: 3 })
const saveDraw = fc.record({
  hardState: optional(
    fc.record({ term: fc.constantFrom(0, 1, 2, -1), vote: fc.nat({ max: 2 }), commitBack: optional(back) }),
  ),
  snapshot: fc.option(position, { nil: undefined, freq: 5 }),
  entries: fc.record({ back: fc.constantFrom(-1, -1, -1, 0, 1, 2, 3), terms }),
})
const call: fc.Arbitrary<Call> = fc.oneof(
  { weight: 8, arbitrary: fc.record({ kind: fc.constant('save' as const), isSync: fc.boolean(), saveDraw }) },
  fc.record({ kind: fc.constant('replaceSuffix' as const), back, terms }),
  fc.record({ kind: fc.constant('truncate' as const), back }),
  {
    weight: 5,
    arbitrary: fc.record({ kind: fc.constantFrom('purge', 'install', 'publish' as const), position }),
  },
  fc.record({ kind: fc.constant('retain' as const), count: fc.integer({ min: 1, max: 2 }) }),
  fc.constant<Call>({ kind: 'flush' }),
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('crash' as const), flushDraw: fc.nat({ max: 9 }) }) },
)

class History {
  log = new MemoryLog()
  snapshots = new MemorySnapshotStore()
  storage = new RaftStorage({ log: this.log, snapshots: this.snapshots })
  accepted = 0

  async run(call: Call): Promise<void> {
    if (call.kind === 'crash') {
      await this.#crash(call.flushDraw)
      return
    }
    try {
      await this.#perform(call)
      this.accepted += 1
    } catch (error) {
      assert(error instanceof HoldfastError, String(error))
    }
    // The cached state must match the state that a new instance loads from the same log.
    const found = new RaftStorage({ log: this.log, snapshots: new MemorySnapshotStore() })
    expect(this.storage.log.lastLogId).toEqual(found.log.lastLogId)
    expect(this.storage.log.purgeBoundary).toEqual(found.log.purgeBoundary)
    expect(this.storage.hardState).toEqual(found.hardState)
  }

  async #perform(call: Exclude<Call, { kind: 'crash' }>): Promise<void> {
    const { log } = this.storage
    switch (call.kind) {
      case 'save': {
        const changes = this.#changes(call.saveDraw)
        if (call.isSync) this.storage.saveSync(changes)
        // Leave the write in flight. A rejected one fails at once.
        else await Promise.race([this.storage.save(changes), Promise.resolve().then(() => undefined)])
        return
      }
      case 'replaceSuffix': {
        const from = log.lastIndex - call.back
        log.replaceSuffixSync(from, this.#entries(from, call.terms))
        return
      }
      case 'truncate':
        log.truncateSync(log.lastIndex - call.back)
        return
      case 'purge':
        log.purge(this.#resolvePosition(call.position))
        return
      case 'install':
        this.storage.saveSync({ snapshot: this.#resolvePosition(call.position) })
        return
      case 'publish':
        await publish(this.storage, this.#resolvePosition(call.position))
        return
      case 'retain':
        await this.snapshots.retain(call.count)
        return
      case 'flush':
        this.storage.flushSync()
        return
      default:
        call satisfies never
    }
  }

  #changes({ hardState, snapshot, entries }: SaveDraw) {
    const { log } = this.storage
    const { currentTerm = 0, votedFor = undefined } = this.storage.hardState ?? {}
    const { term = 0, vote = 0, commitBack } = hardState ?? {}
    return {
      hardState: hardState && {
        currentTerm: currentTerm + term,
        votedFor: vote === 0 && term === 0 ? votedFor : vote || undefined,
        commit: commitBack === undefined ? undefined : Math.max(0, log.lastIndex - commitBack),
      },
      snapshot: snapshot && this.#resolvePosition(snapshot),
      entries: this.#entries(log.lastIndex - entries.back, entries.terms),
    }
  }

  #entries(from: number, steps: readonly number[]): RaftEntry[] {
    let { term } = this.#resolvePosition({ back: this.storage.log.lastIndex - from + 1, term: 0 })
    return steps.map((step, at) => {
      term += step
      return { index: from + at, term, kind: 'command', data: new Uint8Array() }
    })
  }

  #resolvePosition({ back, term }: Position): LogId {
    const { log } = this.storage
    const index = Math.max(0, log.lastIndex - back)
    const near = Math.min(Math.max(index, log.purgeBoundary.index), log.lastIndex)
    return { index, term: log.term(near) + term }
  }

  async #crash(flushDraw: number): Promise<void> {
    if (flushDraw % 2 === 0) this.log.flushSync()
    this.log = this.log.crash()
    this.snapshots = this.snapshots.crash()
    this.storage = new RaftStorage({ log: this.log, snapshots: this.snapshots })
    await startEngine(this.storage)
  }
}

/** Simulates engine startup and checks the invariants that it relies on. */
async function startEngine(storage: RaftStorage): Promise<void> {
  const { hardState, applied, lastLogId, purgeBoundary, snapshot } = await storage.recover()
  const { currentTerm = 0, commit = 0 } = hardState ?? {}
  expect(applied.index).toBeGreaterThanOrEqual(purgeBoundary.index)
  expect(commit).toBeGreaterThanOrEqual(applied.index)
  expect(lastLogId.index).toBeGreaterThanOrEqual(commit)
  expect(currentTerm).toBeGreaterThanOrEqual(lastLogId.term)
  if (snapshot !== undefined) for await (const _chunk of storage.snapshots.open(snapshot.id));
  const rest = storage.log.entries(applied.index + 1, lastLogId.index + 1)
  let { index, term } = applied
  for (const entry of rest) {
    expect(entry.index).toBe(++index)
    expect(entry.term).toBeGreaterThanOrEqual(term)
    term = entry.term
  }
  expect(term).toBe(lastLogId.term)
  // Win an election and commit a no-op in the new term, which also commits all earlier entries.
  const next = { index: lastLogId.index + 1, term: currentTerm + 1 }
  storage.saveSync({ hardState: { currentTerm: next.term, votedFor: 1 } })
  storage.log.appendSync([{ ...next, kind: 'noop', data: new Uint8Array() }])
  storage.saveSync({ hardState: { currentTerm: next.term, votedFor: 1, commit: next.index } })
  expect(storage.log.match(next)).toEqual({ kind: 'same' })
}

test('an engine can start after a crash at any point in any history of accepted calls', async () => {
  let [calls, accepted] = [0, 0]
  await fc.assert(
    fc.property(
      fc.array(call, { minLength: 1, maxLength: 30 }),
      fc.nat({ max: 9 }),
      async (drawnCalls, flushDraw) => {
        const history = new History()
        for (const each of drawnCalls) await history.run(each)
        await history.run({ kind: 'crash', flushDraw })
        calls += drawnCalls.length
        accepted += history.accepted
      },
    ),
    propertyParameters(50),
  )
  // The property would be vacuous if nearly all calls were rejected.
  expect(accepted / calls).toBeGreaterThan(0.25)
})
