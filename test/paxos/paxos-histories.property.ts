/** What Paxos storage accepts, an engine can start from: calls that may break the rules of Paxos, cut anywhere. */
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { HoldfastError } from '../../src/base/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { type Ballot, type PaxosOp, PaxosStorage } from '../../src/paxos/index.ts'
import { propertyParameters } from '../property-parameters.ts'

type Op = PaxosOp<string, string>
/** Places and rounds are drawn near those that are stored, so that most of the calls are right. */
interface Draw {
  readonly kind: Op['kind'] | 'sync' | 'crash'
  readonly back: number
  readonly entries: readonly string[]
  readonly isGathered: boolean
}

const draw: fc.Arbitrary<Draw> = fc.record({
  kind: fc.constantFrom(
    ...(['appendEntry', 'appendEntries', 'appendOnPrefix', 'appendOnPrefix', 'setPromise'] as const),
    ...(['setPromise', 'setAcceptedRound', 'setDecidedIdx', 'setDecidedIdx', 'setStopsign'] as const),
    ...(['setSnapshot', 'trim', 'sync', 'crash'] as const),
  ),
  back: fc.integer({ min: -2, max: 4 }),
  entries: fc.array(fc.constantFrom('a', 'b'), { maxLength: 3 }),
  isGathered: fc.boolean(),
})

function opsOf(storage: PaxosStorage<string, string>, { kind, back, entries }: Draw): readonly Op[] {
  const index = Math.max(0, storage.log.nextIndex - back)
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
      return [{ kind, index }]
    case 'setStopsign':
      return [{ kind, stopsign: back > 0 ? undefined : { nextConfig: { configurationId: 2, nodes: [] } } }]
    case 'setSnapshot':
      return [{ kind, snapshot: 's' }]
    case 'trim':
      // An engine does the two together, and never moves the floor down.
      return [
        { kind, upTo: index },
        { kind: 'setCompactedIdx', index: Math.max(index, storage.getCompactedIdx()) },
      ]
    default:
      // The snapshot of a leader, and its log behind it.
      return [
        { kind: 'setAcceptedRound', ballot },
        { kind: 'setDecidedIdx', index: index + back },
        { kind: 'trim', upTo: index },
        { kind: 'setCompactedIdx', index: Math.max(index, storage.getCompactedIdx()) },
        { kind: 'setSnapshot', snapshot: 's' },
        { kind: 'appendOnPrefix', from: index, entries },
      ]
  }
}

/** What every engine reads first, and what has to be right of it. */
function startEngine(storage: PaxosStorage<string, string>): void {
  const [promise, round] = [storage.getPromise(), storage.getAcceptedRound()]
  if (round !== undefined) expect(promise?.n).toBeGreaterThanOrEqual(round.n)
  const floor = storage.getCompactedIdx()
  const entries = storage.getEntries(floor, floor + storage.getLogLen())
  expect(entries).toHaveLength(storage.getLogLen())
  const accepted = floor + entries.length + (storage.getStopsign() === undefined ? 0 : 1)
  expect(storage.getDecidedIdx()).toBeLessThanOrEqual(accepted)
  // A stop sign that is decided ends it.
  if (storage.getDecidedIdx() > floor + entries.length) return
  // It leads in a round of its own.
  const ballot = { configId: 1, n: (promise?.n ?? 0) + 1, priority: 0, pid: 2 }
  storage.setPromise(ballot)
  storage.setAcceptedRound(ballot)
  storage.setStopsign(undefined)
  storage.setDecidedIdx(storage.appendEntry('d') + storage.getCompactedIdx())
}

test('an engine can start from every history of accepted calls, wherever that is cut', () => {
  let [calls, accepted] = [0, 0]
  const property = fc.property(fc.array(draw, { maxLength: 30 }), fc.nat({ max: 9 }), (draws, lost) => {
    let log = new MemoryLog()
    let storage = new PaxosStorage<string, string>(log)
    const crash = (steps: number): void => {
      if (steps % 2 === 0) log.flush()
      log = log.crash()
      storage = new PaxosStorage<string, string>(log)
      startEngine(storage)
    }
    for (const each of draws) {
      calls += 1
      try {
        const ops = opsOf(storage, each)
        if (each.kind === 'crash') crash(each.back + 2)
        else if (each.isGathered)
          void storage.gather(() => storage.writeAtomically(ops)).catch(() => undefined)
        else storage.writeAtomically(ops)
        accepted += 1
      } catch (error) {
        assert(error instanceof HoldfastError, error as Error)
      }
    }
    crash(lost)
  })
  fc.assert(property, propertyParameters(1000))
  // Else the property would say little.
  expect(accepted / calls).toBeGreaterThan(0.5)
})
