/** Checks that Paxos storage stays recoverable under random crashes and calls, including invalid calls. */
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { HoldfastError } from '../../../src/base/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { type Ballot, type PaxosOp, PaxosStorage } from '../../../src/storage/paxos/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

type Op = PaxosOp<string, string>
/** A generated call. Indexes and rounds are relative to the stored values, so that most calls are valid. */
interface Draw {
  readonly kind: Op['kind'] | 'sync' | 'crash'
  readonly back: number
  readonly entries: readonly string[]
  readonly isBatched: boolean
}

const draw: fc.Arbitrary<Draw> = fc.record({
  kind: fc.constantFrom(
    ...(['appendEntry', 'appendEntries', 'appendOnPrefix', 'appendOnPrefix', 'setPromise'] as const),
    ...(['setPromise', 'setAcceptedRound', 'setDecidedIdx', 'setDecidedIdx', 'setStopsign'] as const),
    ...(['setSnapshot', 'setCompactedIdx', 'trim', 'sync', 'crash'] as const),
  ),
  back: fc.integer({ min: -2, max: 4 }),
  entries: fc.array(fc.constantFrom('a', 'b'), { maxLength: 3 }),
  isBatched: fc.boolean(),
})

function toOperations(storage: PaxosStorage<string, string>, { kind, back, entries }: Draw): readonly Op[] {
  const index = Math.max(0, storage.nextIndex - back)
  const ballot: Ballot = { configId: 1, n: (storage.getPromise()?.n ?? 2) - back, priority: 0, pid: 1 }
  switch (kind) {
    case 'appendEntry':
      return [{ kind, entry: 'c' }]
    case 'appendEntries':
      return [{ kind, entries }]
    case 'appendOnPrefix':
      return [{ kind, from: index, entries }]
    case 'setPromise':
    case 'setAcceptedRound':
      return [{ kind, ballot }]
    case 'setDecidedIdx':
    case 'setCompactedIdx':
      return [{ kind, index }]
    case 'setStopsign':
      return [{ kind, stopsign: back > 0 ? undefined : { nextConfig: { configurationId: 2, nodes: [] } } }]
    case 'setSnapshot':
      return [{ kind, snapshot: 's' }]
    case 'trim':
      return [
        { kind, upTo: index },
        ...(entries.length > 0 ? [{ kind: 'setCompactedIdx', index } as const] : []),
      ]
    default:
      // Synchronize with a leader: install its snapshot and the entries after it.
      return [
        { kind: 'setAcceptedRound', ballot },
        { kind: 'setDecidedIdx', index: index + back },
        { kind: 'trim', upTo: index },
        { kind: 'setCompactedIdx', index },
        { kind: 'setSnapshot', snapshot: 's' },
        { kind: 'appendOnPrefix', from: index, entries },
      ]
  }
}

/** Simulates engine startup and checks the invariants that it relies on. */
function startEngine(storage: PaxosStorage<string, string>): void {
  const [promise, round] = [storage.getPromise(), storage.getAcceptedRound()]
  if (round !== undefined) expect(promise?.n).toBeGreaterThanOrEqual(round.n)
  // As docs/paxos.md says, finish a compaction that a crash has interrupted after its trim.
  storage.setCompactedIdx(Math.max(storage.getCompactedIdx(), storage.logStore.firstIndex))
  const floor = storage.getCompactedIdx()
  const entries = storage.getEntries(floor, floor + storage.getLogLen())
  expect(entries).toHaveLength(storage.getLogLen())
  const accepted = floor + entries.length + (storage.getStopsign() === undefined ? 0 : 1)
  expect(storage.getDecidedIdx()).toBeLessThanOrEqual(accepted)
  // No entries may follow a decided stop sign.
  if (storage.getDecidedIdx() > floor + entries.length) return
  // Become leader in a new round and decide an entry.
  const ballot = { configId: 1, n: (promise?.n ?? 0) + 1, priority: 0, pid: 2 }
  storage.setPromise(ballot)
  storage.setAcceptedRound(ballot)
  storage.setStopsign(undefined)
  storage.setDecidedIdx(storage.appendEntry('d') + storage.getCompactedIdx())
}

test('an engine can start after a crash at any point in any history of accepted calls', () => {
  let [calls, accepted] = [0, 0]
  const property = fc.property(fc.array(draw, { maxLength: 30 }), fc.nat({ max: 9 }), (draws, flushDraw) => {
    let log = new MemoryLog()
    let storage = new PaxosStorage<string, string>(log)
    const crash = (steps: number): void => {
      if (steps % 2 === 0) log.flushSync()
      log = log.crash()
      storage = new PaxosStorage<string, string>(log)
      startEngine(storage)
    }
    for (const each of draws) {
      calls += 1
      const decided = storage.getDecidedIdx()
      try {
        const ops = toOperations(storage, each)
        if (each.kind === 'crash') crash(each.back + 2)
        else if (each.isBatched) void storage.batch(() => storage.writeAtomically(ops)).catch(() => undefined)
        else storage.writeAtomically(ops)
        accepted += 1
      } catch (error) {
        assert(error instanceof HoldfastError, error as Error)
      }
      if (each.kind !== 'crash') expect(storage.getDecidedIdx()).toBeGreaterThanOrEqual(decided)
    }
    crash(flushDraw)
  })
  fc.assert(property, propertyParameters(100))
  // The property would be vacuous if nearly all calls were rejected.
  expect(accepted / calls).toBeGreaterThan(0.5)
})
