/** Checks that Paxos storage stays recoverable under random crashes and calls, including invalid calls. */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createCborCodec } from '../../../src/base/codec/index.ts'
import { HoldfastError, InvalidArgumentError } from '../../../src/base/index.ts'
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
  readonly kind:
    | Op['kind']
    | 'sync'
    | 'crash'
    | 'decideAll'
    | 'promiseNextConfig'
    | 'acceptPromised'
    | 'copyStopsign'
    | 'jump'
  readonly back: number
  readonly entries: readonly string[]
  readonly isBatched: boolean
}

const draw: fc.Arbitrary<Draw> = fc.record({
  kind: fc.constantFrom(
    ...(['appendEntry', 'appendEntries', 'appendOnPrefix', 'appendOnPrefix', 'setPromise'] as const),
    ...(['setPromise', 'setAcceptedRound', 'setDecidedIdx', 'setDecidedIdx', 'setStopsign'] as const),
    ...(['setSnapshot', 'setCompactedIdx', 'trim', 'sync', 'crash'] as const),
    ...(['decideAll', 'promiseNextConfig', 'acceptPromised', 'copyStopsign', 'jump'] as const),
  ),
  back: fc.integer({ min: -2, max: 4 }),
  entries: fc.array(fc.constantFrom('a', 'b'), { maxLength: 3 }),
  isBatched: fc.boolean(),
})

function toOperations(storage: PaxosStorage<string, string>, { kind, back, entries }: Draw): readonly Op[] {
  const index = Math.max(0, storage.nextIndex - back)
  const { configId = 1, n = 2 } = storage.getPromise() ?? {}
  const ballot: Ballot = { configId, n: n - back, priority: 0, pid: 1 }
  const stopsign = { nextConfig: { configurationId: configId + 1, nodes: [] } }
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
    case 'acceptPromised':
      return [
        { kind: 'setPromise', ballot: { ...ballot, n } },
        { kind: 'setAcceptedRound', ballot: { ...ballot, n } },
      ]
    case 'setStopsign':
      return [{ kind, stopsign: back > 0 ? undefined : stopsign }]
    // A peer has decided the end of the promised configuration, in which this node may have accepted no round.
    case 'copyStopsign':
      return [
        { kind: 'setStopsign', stopsign },
        { kind: 'setDecidedIdx', index: storage.nextIndex + 1 },
      ]
    // The node has stored a leader's snapshot elsewhere.
    case 'jump': {
      const upTo = storage.nextIndex + 1 + entries.length
      return [
        { kind: 'setDecidedIdx', index: back < 0 ? upTo - 1 : upTo },
        { kind: 'setCompactedIdx', index: upTo },
        { kind: 'trim', upTo },
      ]
    }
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

const rareStates = [
  'a decided stop sign',
  'a stop sign that ends a later configuration than that of the accepted round',
  'an uncovered jump',
  'a read that maxBytes ends',
] as const
const reached = new Set<(typeof rareStates)[number]>()

const codec = createCborCodec<string>()
const sizeOf = (entries: readonly string[]): number =>
  entries.reduce((bytes, entry) => bytes + codec.encode(entry).length, 0)

/** Reads the log as a leader does that sends it in messages of limited size. */
function readInPieces(storage: PaxosStorage<string, string>, from: number, maxBytes: number): void {
  for (const rest = storage.getSuffix(from); rest.length > 0;) {
    const piece = storage.getEntries(storage.nextIndex - rest.length, storage.nextIndex, { maxBytes })
    const fitting = rest.filter((_, at) => at === 0 || sizeOf(rest.slice(0, at + 1)) <= maxBytes)
    expect(piece).toEqual(fitting)
    rest.splice(0, piece.length)
    if (rest.length > 0) reached.add('a read that maxBytes ends')
  }
}

/** Simulates engine startup and checks the invariants that it relies on. */
function startEngine(storage: PaxosStorage<string, string>, maxBytes: number): void {
  const [promise, round] = [storage.getPromise(), storage.getAcceptedRound()]
  if (round !== undefined) expect(compareBallots(promise ?? zeroBallot, round)).toBeGreaterThanOrEqual(0)
  // As docs/appendix/paxos.md says, finish a compaction that a crash has interrupted after its trim.
  storage.setCompactedIdx(Math.max(storage.getCompactedIdx(), storage.logStore.firstIndex))
  const floor = storage.getCompactedIdx()
  const entries = storage.getEntries(floor, floor + storage.getLogLen())
  expect(entries).toHaveLength(storage.getLogLen())
  readInPieces(storage, floor, maxBytes)
  const accepted = floor + entries.length + (storage.getStopsign() === undefined ? 0 : 1)
  expect(storage.getDecidedIdx()).toBeLessThanOrEqual(accepted)
  // Become leader in a new round and decide an entry. After a decided stop sign, that is in a later configuration.
  const next =
    storage.getDecidedIdx() > floor + entries.length ? storage.getStopsign()?.nextConfig : undefined
  const configId = Math.max(
    promise?.configId ?? 1,
    next ? Math.max(next.configurationId, (round?.configId ?? 0) + 1) : 1,
  )
  const replaceStopsign = (ballot: Ballot): void =>
    storage.writeAtomically([
      { kind: 'setPromise', ballot },
      { kind: 'setStopsign', stopsign: undefined },
      { kind: 'appendEntry', entry: 'in its place' },
    ])
  if (next !== undefined && promise !== undefined && promise.configId < next.configurationId) {
    expect(() => replaceStopsign(promise)).toThrow('stop sign')
    if (round !== undefined && round.configId < promise.configId)
      reached.add('a stop sign that ends a later configuration than that of the accepted round')
  }
  const ballot = { configId, n: (promise?.n ?? 0) + 1, priority: 0, pid: 2 }
  storage.setPromise(ballot)
  if (next !== undefined) {
    expect(() => storage.appendEntry('behind the stop sign')).toThrow('stop sign')
    replaceStopsign(ballot)
    reached.add('a decided stop sign')
  }
  storage.writeAtomically([
    { kind: 'setAcceptedRound', ballot },
    { kind: 'setStopsign', stopsign: undefined },
  ])
  storage.setDecidedIdx(storage.appendEntry('d') + storage.getCompactedIdx())
}

test('an engine can start after a crash at any point in any history of accepted calls', async () => {
  let [calls, accepted] = [0, 0]
  const property = fc.property(
    fc.array(draw, { maxLength: 30 }),
    fc.nat({ max: 9 }),
    fc.boolean(),
    async (draws, flushDraw, allowUncoveredTrims) => {
      let log = new MemoryLog()
      let storage = new PaxosStorage<string, string>({ log }, { allowUncoveredTrims })
      const crash = (steps: number): void => {
        if (steps % 2 === 0) log.flushSync()
        log = log.crash()
        storage = new PaxosStorage<string, string>({ log }, { allowUncoveredTrims })
        startEngine(storage, steps)
      }
      for (const each of draws) {
        calls += 1
        const [decided, end] = [storage.getDecidedIdx(), storage.nextIndex]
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
        if (each.kind === 'jump' && allowUncoveredTrims) {
          // Only a decided stop sign, or a decided index that is too low, may prevent it.
          expect(storage.nextIndex > end).toBe(each.back >= 0 && decided <= end)
          if (storage.nextIndex > end) reached.add('an uncovered jump')
        }
      }
      crash(flushDraw)
    },
  )
  const skipsConfiguration = (['acceptPromised', 'promiseNextConfig', 'copyStopsign'] as const).map(
    (kind): Draw => ({ kind, back: 0, entries: [], isBatched: false }),
  )
  await assertReaching(property, propertyParameters(100, [[skipsConfiguration, 0, false]]), () =>
    rareStates.filter((state) => !reached.has(state)),
  )
  // The property would be vacuous if nearly all calls were rejected.
  expect(accepted / calls).toBeGreaterThan(0.5)
})

test('ballots compare by their fields in order, unless a wire format has omitted one', async () => {
  const names = ['configId', 'n', 'priority', 'pid'] as const
  const ballot = fc.record({ configId: fc.nat(2), n: fc.nat(2), priority: fc.nat(2), pid: fc.nat(2) })
  const property = fc.property(ballot, ballot, fc.constantFrom(...names), (left, right, omitted) => {
    const digits = (each: Ballot): number => Number(names.map((name) => each[name]).join(''))
    expect(Math.sign(compareBallots(left, right))).toBe(Math.sign(digits(left) - digits(right)))
    const malformed = { ...left, [omitted]: undefined }
    expect(() => compareBallots(malformed, right)).toThrow(InvalidArgumentError)
    expect(() => compareBallots(right, malformed)).toThrow(InvalidArgumentError)
  })
  await fc.assert(property, propertyParameters(50))
})
