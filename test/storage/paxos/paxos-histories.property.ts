/** Checks that Paxos storage stays recoverable under random crashes and calls, including invalid calls. */
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { HoldfastError } from '../../../src/base/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import {
  type Ballot,
  compareBallots,
  type PaxosOp,
  PaxosStorage,
  zeroBallot,
} from '../../../src/storage/paxos/index.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'

type Op = PaxosOp<string, string>
/** A generated call. Indexes and rounds are relative to the stored values, so that most calls are valid. */
interface Draw {
  readonly kind: Op['kind'] | 'sync' | 'crash' | 'decideAll' | 'promiseNextConfig'
  readonly back: number
  readonly entries: readonly string[]
  readonly isBatched: boolean
}

const draw: fc.Arbitrary<Draw> = fc.record({
  kind: fc.constantFrom(
    ...(['appendEntry', 'appendEntries', 'appendOnPrefix', 'appendOnPrefix', 'setPromise'] as const),
    ...(['setPromise', 'setAcceptedRound', 'setDecidedIdx', 'setDecidedIdx', 'setStopsign'] as const),
    ...(['setSnapshot', 'setCompactedIdx', 'trim', 'sync', 'crash'] as const),
    ...(['decideAll', 'promiseNextConfig'] as const),
  ),
  back: fc.integer({ min: -2, max: 4 }),
  entries: fc.array(fc.constantFrom('a', 'b'), { maxLength: 3 }),
  isBatched: fc.boolean(),
})

function toOperations(storage: PaxosStorage<string, string>, { kind, back, entries }: Draw): readonly Op[] {
  const index = Math.max(0, storage.nextIndex - back)
  const { configId = 1, n = 2 } = storage.getPromise() ?? {}
  const ballot: Ballot = { configId, n: n - back, priority: 0, pid: 1 }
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
    case 'decideAll':
      return [{ kind: 'setDecidedIdx', index: storage.nextIndex + (storage.getStopsign() ? 1 : 0) }]
    case 'promiseNextConfig':
      return [{ kind: 'setPromise', ballot: { ...ballot, configId: configId + 1 } }]
    case 'setStopsign':
      return [
        {
          kind,
          stopsign: back > 0 ? undefined : { nextConfig: { configurationId: configId + 1, nodes: [] } },
        },
      ]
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

/** How often a store has moved on to the next configuration. */
let reuses = 0

/** Simulates engine startup and checks the invariants that it relies on. */
function startEngine(storage: PaxosStorage<string, string>): void {
  const [promise, round] = [storage.getPromise(), storage.getAcceptedRound()]
  if (round !== undefined) expect(compareBallots(promise ?? zeroBallot, round)).toBeGreaterThanOrEqual(0)
  // As docs/appendix/paxos.md says, finish a compaction that a crash has interrupted after its trim.
  storage.setCompactedIdx(Math.max(storage.getCompactedIdx(), storage.logStore.firstIndex))
  const floor = storage.getCompactedIdx()
  const entries = storage.getEntries(floor, floor + storage.getLogLen())
  expect(entries).toHaveLength(storage.getLogLen())
  const accepted = floor + entries.length + (storage.getStopsign() === undefined ? 0 : 1)
  expect(storage.getDecidedIdx()).toBeLessThanOrEqual(accepted)
  // Become leader in a new round and decide an entry. After a decided stop sign, that is in a later configuration.
  const next =
    storage.getDecidedIdx() > floor + entries.length ? storage.getStopsign()?.nextConfig : undefined
  const configId = Math.max(
    promise?.configId ?? 1,
    next ? (round ? round.configId + 1 : next.configurationId) : 1,
  )
  const ballot = { configId, n: (promise?.n ?? 0) + 1, priority: 0, pid: 2 }
  storage.setPromise(ballot)
  if (next !== undefined) {
    expect(() => storage.appendEntry('behind the stop sign')).toThrow('stop sign')
    storage.writeAtomically([
      { kind: 'setPromise', ballot },
      { kind: 'setStopsign', stopsign: undefined },
      { kind: 'appendEntry', entry: 'in its place' },
    ])
    reuses += 1
  }
  storage.writeAtomically([
    { kind: 'setAcceptedRound', ballot },
    { kind: 'setStopsign', stopsign: undefined },
  ])
  storage.setDecidedIdx(storage.appendEntry('d') + storage.getCompactedIdx())
}

test('an engine can start after a crash at any point in any history of accepted calls', async () => {
  let [calls, accepted] = [0, 0]
  const property = fc.asyncProperty(
    fc.array(draw, { maxLength: 30 }),
    fc.nat({ max: 9 }),
    async (draws, flushDraw) => {
      let log = new MemoryLog()
      let storage = new PaxosStorage<string, string>({ log })
      const crash = (steps: number): void => {
        if (steps % 2 === 0) log.flushSync()
        log = log.crash()
        storage = new PaxosStorage<string, string>({ log })
        startEngine(storage)
      }
      for (const each of draws) {
        calls += 1
        const decided = storage.getDecidedIdx()
        try {
          const ops = toOperations(storage, each)
          if (each.kind === 'crash') crash(each.back + 2)
          else if (each.isBatched) {
            let isAccepted = false
            const batch = storage.batch(() => {
              storage.writeAtomically(ops)
              isAccepted = true
            })
            // Leave an accepted batch in flight, so that a crash can lose it.
            if (isAccepted) batch.catch(() => undefined)
            else await batch
          } else storage.writeAtomically(ops)
          accepted += 1
        } catch (error) {
          assert(error instanceof HoldfastError, error as Error)
        }
        if (each.kind !== 'crash') expect(storage.getDecidedIdx()).toBeGreaterThanOrEqual(decided)
      }
      crash(flushDraw)
    },
  )
  await assertReaching(property, propertyParameters(100), () => (reuses > 0 ? [] : ['a decided stop sign']))
  // The property would be vacuous if nearly all calls were rejected.
  expect(accepted / calls).toBeGreaterThan(0.5)
})
