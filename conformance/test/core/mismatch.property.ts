/** Checks how the oracle classifies a log that has lost entries or has too many, and the IDs and ranks that follow. */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { Oracle, type Violation } from '../../src/core/oracle.ts'
import { emptyTrial, type Trial } from '../../src/faults/fault-mode.ts'
import { bugOf, severityOf } from '../../src/run/findings.ts'
import { adapterSubject } from '../support/adapter-subject.ts'

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at)

function acknowledge(oracle: Oracle, at: number, call: object): void {
  oracle.record({ kind: 'started', at, action: { kind: 'call', call, choices: [] } })
  oracle.record({ kind: 'ended', result: { returned: undefined }, isFaulted: false, isUnobserved: true })
}

describe.each(['log', 'raft', 'paxos'] as const)(
  'a %s store that has trimmed and truncated its log',
  (kind) => {
    const base = kind === 'raft' ? 1 : 0
    const entryAt = (at: number, data = `v${at}`) =>
      kind === 'raft' ? { index: base + at, term: 1, data } : data

    /** Of nine entries, those at positions 3 to 5 must remain. */
    function restartWith(positions: readonly number[], trimIsHint: boolean, garbled?: number) {
      const subject = adapterSubject(kind, { trimIsHint })
      const oracle = new Oracle(subject)
      const calls = [
        {
          kind: kind === 'paxos' ? 'appendEntries' : 'append',
          entries: range(0, 9).map((at) => entryAt(at)),
        },
        { kind: 'trim', upTo: base + 1 },
        { kind: 'trim', upTo: base + 3 },
        { kind: kind === 'paxos' ? 'appendOnPrefix' : 'truncate', from: base + 6, entries: [] },
      ]
      for (const [at, call] of calls.entries()) acknowledge(oracle, at, call)
      const entries = positions.map((at) => (at === garbled ? entryAt(at, 'garbage') : entryAt(at)))
      oracle.record({
        kind: 'opened',
        observed: subject.observe({ ...subject.initial, first: positions[0], entries }),
      })
      return oracle.violation
    }

    test('is reported for the worst of its differences', async () => {
      const ends = fc.integer({ min: 5, max: 9 })
      const property = fc.property(fc.nat(4), ends, fc.boolean(), fc.nat(20), (from, to, isHint, garbled) => {
        const positions = range(from, to)
        const violation = restartWith(positions, isHint, garbled)
        const lost = range(3, 6).find((at) => at === garbled || !positions.includes(at))
        const differences = [
          { occurs: lost !== undefined, at: lost ?? 0, excess: undefined },
          { occurs: positions.includes(garbled), at: garbled, excess: 'unwritten' },
          { occurs: to > 6, at: 6, excess: 'removed' },
          { occurs: from < 3 && !isHint, at: from, excess: 'trimmed' },
        ]
        const worst = differences.find(({ occurs }) => occurs)
        expect([violation?.item, violation?.excess]).toEqual([
          worst && `entry ${base + worst.at}`,
          worst?.excess,
        ])
        expect(`${violation?.text}`.includes('trimIsHint')).toBe(worst?.excess === 'trimmed')
      })
      await fc.assert(property, propertyParameters(300))
    })

    test('has data in excess if it repeats an entry', () => {
      expect(restartWith([3, 4, 5, 5], true)).toMatchObject({
        item: expect.stringMatching(/^entry /),
        excess: 'unwritten',
      })
    })

    test('must leave no gap, even if its trim is a hint', () => {
      expect(restartWith([0, 1, 3, 4, 5], true)).toBeDefined()
    })
  },
)

test.each([5, 200])('an entry that is repeated after %i appends was never written there', (count) => {
  const subject = adapterSubject('log')
  const oracle = new Oracle(subject)
  const entries = range(0, count).map((at) => `v${at}.0:16`)
  for (const [at, entry] of entries.entries()) acknowledge(oracle, at, { kind: 'append', entries: [entry] })
  oracle.record({
    kind: 'opened',
    observed: subject.observe({ first: 0, entries: [...entries, entries[0]] }),
  })
  expect(oracle.violation?.excess).toBe('unwritten')
})

test('half of an atomic batch is a partial change, and not a loss', () => {
  const subject = adapterSubject('log', { isAtomic: true })
  const oracle = new Oracle(subject)
  const call = { kind: 'append', entries: ['a', 'b'] }
  oracle.record({ kind: 'started', at: 0, action: { kind: 'call', call, choices: [] } })
  oracle.record({ kind: 'opened', observed: subject.observe({ first: 0, entries: ['a'] }) })
  expect(oracle.violation?.rule).toBe('partial')
})

test('a vote that is missing from its term is lost, although the next term may have none', () => {
  const subject = adapterSubject('raft')
  const oracle = new Oracle(subject)
  acknowledge(oracle, 0, { kind: 'save', currentTerm: 2, votedFor: 1 })
  const call = { kind: 'save', currentTerm: 3, votedFor: 2 }
  oracle.record({ kind: 'started', at: 1, action: { kind: 'call', call, choices: [] } })
  oracle.record({ kind: 'opened', observed: subject.observe({ ...subject.initial, currentTerm: 2 }) })
  expect(oracle.violation).toMatchObject({ rule: 'lost', text: 'vote is missing, expected 1 in term 2' })
})

const diagnoses = fc.record({
  bug: fc.constantFrom(undefined, 'unsynced write to store/log in a call'),
  isStrictPosix: fc.boolean(),
  needsIoError: fc.boolean(),
})

test('a loss has another ID than data in excess, and a higher rank than an error or data that returns', async () => {
  const property = fc.property(diagnoses, diagnoses, (one, other) => {
    const trial = (diagnosis: object, violation: Omit<Violation, 'text'>): Trial => ({
      ...emptyTrial,
      ...diagnosis,
      violation: { text: '', ...violation },
    })
    const lost = trial(one, { rule: 'lost' })
    const error = trial(other, { rule: 'unusable' })
    const removed = trial(one, { rule: 'resurrected', excess: 'removed' })
    const trimmed = trial(other, { rule: 'resurrected', excess: 'trimmed' })
    const unwritten = trial(one, { rule: 'phantom-write', excess: 'unwritten' })
    const partial = trial(one, { rule: 'partial' })
    expect(new Set([lost, partial, unwritten, removed, trimmed].map(bugOf)).size).toBe(5)
    const ranked = [trimmed, removed, error, lost].sort((a, b) => severityOf(b) - severityOf(a))
    expect(ranked).toEqual([lost, error, removed, trimmed])
  })
  await fc.assert(property, propertyParameters(100))
})
