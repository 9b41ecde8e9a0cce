/** What Raft storage accepts, it can recover: calls of an engine that may do anything, cut anywhere. */
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { HoldfastError } from '../../src/base/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import {
  HardStateStore,
  type LogId,
  MemorySnapshotStore,
  type RaftEntry,
  RaftLog,
  RaftStorage,
} from '../../src/raft/index.ts'
import { propertyParameters } from '../property-parameters.ts'
import { publish } from './node-directory.ts'

/** Places and terms are drawn near those that the log has, so that half of the calls are right. */
type Call =
  | { readonly kind: 'save'; readonly isSync: boolean; readonly parts: Parts }
  | { readonly kind: 'replaceSuffix'; readonly back: number; readonly terms: readonly number[] }
  | { readonly kind: 'truncate'; readonly back: number }
  | { readonly kind: 'purge' | 'install' | 'publish'; readonly place: Place }
  | { readonly kind: 'retain'; readonly count: number }
  | { readonly kind: 'flush' }
  /** The process dies; as many of the last steps are lost as a disk may lose. */
  | { readonly kind: 'crash'; readonly lost: number }

interface Parts {
  readonly hardState:
    | { readonly term: number; readonly vote: number; readonly commitBack: number | undefined }
    | undefined
  readonly snapshot: Place | undefined
  readonly entries: { readonly back: number; readonly terms: readonly number[] }
}

interface Place {
  /** From the end of the log; below 0 beyond it. */
  readonly back: number
  /** Added to the term that the log has there. */
  readonly term: number
}

const optional = <V>(value: fc.Arbitrary<V>): fc.Arbitrary<V | undefined> =>
  fc.option(value, { nil: undefined })
const back = fc.integer({ min: -2, max: 5 })
const place = fc.record({ back, term: fc.constantFrom(0, 0, 0, 1, -1) })
const terms = fc.array(fc.constantFrom(0, 0, 0, 1), { maxLength: 3 })
const parts = fc.record({
  hardState: optional(
    fc.record({ term: fc.constantFrom(0, 1, 2, -1), vote: fc.nat({ max: 2 }), commitBack: optional(back) }),
  ),
  snapshot: fc.option(place, { nil: undefined, freq: 5 }),
  entries: fc.record({ back: fc.constantFrom(-1, -1, -1, 0, 1, 2, 3), terms }),
})
const call: fc.Arbitrary<Call> = fc.oneof(
  { weight: 8, arbitrary: fc.record({ kind: fc.constant('save' as const), isSync: fc.boolean(), parts }) },
  fc.record({ kind: fc.constant('replaceSuffix' as const), back, terms }),
  fc.record({ kind: fc.constant('truncate' as const), back }),
  {
    weight: 5,
    arbitrary: fc.record({ kind: fc.constantFrom('purge', 'install', 'publish' as const), place }),
  },
  fc.record({ kind: fc.constant('retain' as const), count: fc.integer({ min: 1, max: 2 }) }),
  fc.constant<Call>({ kind: 'flush' }),
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('crash' as const), lost: fc.nat({ max: 9 }) }) },
)

class History {
  log = new MemoryLog()
  snapshots = new MemorySnapshotStore()
  storage = new RaftStorage(this)
  accepted = 0

  async make(call: Call): Promise<void> {
    if (call.kind === 'crash') {
      await this.#crash(call.lost)
      return
    }
    try {
      await this.#perform(call)
      this.accepted += 1
    } catch (error) {
      assert(error instanceof HoldfastError, String(error))
    }
    // What the storage remembers of its log is what another finds there.
    const found = new RaftLog(this.log)
    expect(this.storage.log.lastLogId).toEqual(found.lastLogId)
    expect(this.storage.log.purgeBoundary).toEqual(found.purgeBoundary)
    expect(this.storage.hardState.load()).toEqual(new HardStateStore(found).load())
  }

  async #perform(call: Exclude<Call, { kind: 'crash' }>): Promise<void> {
    const { log } = this.storage
    switch (call.kind) {
      case 'save': {
        const changes = this.#changes(call.parts)
        if (call.isSync) this.storage.saveSync(changes)
        // Leave the write in flight. A rejected one fails at once.
        else await Promise.race([this.storage.save(changes), Promise.resolve().then(() => undefined)])
        return
      }
      case 'replaceSuffix': {
        const from = log.lastIndex - call.back
        log.replaceSuffix(from, this.#entries(from, call.terms))
        return
      }
      case 'truncate':
        log.truncate(log.lastIndex - call.back)
        return
      case 'purge':
        log.purge(this.#idOf(call.place))
        return
      case 'install':
        log.installSnapshot(this.#idOf(call.place))
        return
      case 'publish':
        await publish(this.storage, this.#idOf(call.place))
        return
      case 'retain':
        await this.snapshots.retain(call.count)
        return
      case 'flush':
        log.flush()
        return
      default:
        call satisfies never
    }
  }

  #changes({ hardState, snapshot, entries }: Parts) {
    const { log } = this.storage
    const { currentTerm = 0, votedFor = undefined } = this.storage.hardState.load() ?? {}
    const { term = 0, vote = 0, commitBack } = hardState ?? {}
    return {
      hardState: hardState && {
        currentTerm: currentTerm + term,
        votedFor: vote === 0 && term === 0 ? votedFor : vote || undefined,
        commit: commitBack === undefined ? undefined : Math.max(0, log.lastIndex - commitBack),
      },
      snapshot: snapshot && this.#idOf(snapshot),
      entries: this.#entries(log.lastIndex - entries.back, entries.terms),
    }
  }

  #entries(from: number, steps: readonly number[]): RaftEntry[] {
    let { term } = this.#idOf({ back: this.storage.log.lastIndex - from + 1, term: 0 })
    return steps.map((step, at) => {
      term += step
      return { index: from + at, term, kind: 'command', data: new Uint8Array() }
    })
  }

  #idOf({ back, term }: Place): LogId {
    const { log } = this.storage
    const index = Math.max(0, log.lastIndex - back)
    const near = Math.min(Math.max(index, log.purgeBoundary.index), log.lastIndex)
    return { index, term: log.term(near) + term }
  }

  async #crash(lost: number): Promise<void> {
    if (lost % 2 === 0) this.log.flush()
    this.log = this.log.crash()
    this.snapshots = this.snapshots.crash()
    this.storage = new RaftStorage(this)
    await startEngine(this.storage)
  }
}

/** What every engine does first, and what it needs to be right for that. */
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
  // It stands for election, wins it, commits the first entry of its term, and with it everything before.
  const next = { index: lastLogId.index + 1, term: currentTerm + 1 }
  storage.saveSync({ hardState: { currentTerm: next.term, votedFor: 1 } })
  storage.log.append([{ ...next, kind: 'noop', data: new Uint8Array() }])
  storage.hardState.save({ currentTerm: next.term, votedFor: 1, commit: next.index })
  expect(storage.log.match(next)).toEqual({ kind: 'same' })
}

test('an engine can start from every history of accepted calls, wherever that is cut', async () => {
  let [calls, accepted] = [0, 0]
  await fc.assert(
    fc.asyncProperty(
      fc.array(call, { minLength: 1, maxLength: 30 }),
      fc.nat({ max: 9 }),
      async (made, lost) => {
        const history = new History()
        for (const each of made) await history.make(each)
        await history.make({ kind: 'crash', lost })
        calls += made.length
        accepted += history.accepted
      },
    ),
    propertyParameters(500),
  )
  // Else the property would say little.
  expect(accepted / calls).toBeGreaterThan(0.25)
})
