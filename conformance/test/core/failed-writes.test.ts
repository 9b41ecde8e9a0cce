/** Checks which states the oracle accepts at a restart that follows a failed write. */
import { describe, expect, test } from 'vitest'
import type { storageKinds } from '../../src/adapters/index.ts'
import { TooLargeError } from '../../src/core/incomplete-error.ts'
import { Oracle } from '../../src/core/oracle.ts'
import type { AnySubject } from '../../src/core/subject.ts'
import { formatStep, toTraceSteps } from '../../src/core/trace-steps.ts'
import { logSubject } from '../../src/holdfast/subjects/log.ts'
import { stateMachineSubject } from '../../src/holdfast/subjects/state-machine.ts'
import { adapterSubject } from '../support/adapter-subject.ts'

type Outcome = 'returns' | 'fails' | 'fails but is visible' | 'is rejected' | 'is in flight'
type Step = readonly [call: object, outcome: Outcome]

const unused = (): never => expect.unreachable()

/** Returns a function that checks whether a restart may show the effect of exactly the given calls. */
function restartAfter(subject: AnySubject, ...steps: Step[]): (...calls: object[]) => boolean {
  const oracle = new Oracle(subject)
  for (const [at, [call, outcome]] of steps.entries()) {
    const { state, result } = subject.apply(oracle.state, call)
    const isVisible = outcome === 'returns' || outcome === 'fails but is visible'
    const observed = subject.observe(isVisible ? state : oracle.state)
    const error = { threw: 'EIO', inDoubt: outcome !== 'is rejected' }
    oracle.record({ kind: 'started', at, action: { kind: 'call', call, choices: [] } })
    if (outcome !== 'is in flight')
      oracle.record({
        kind: 'ended',
        result: outcome === 'returns' ? result : error,
        isFaulted: true,
        observed,
      })
  }
  expect(oracle.violation).toBeUndefined()
  return (...calls) => {
    const restarted = oracle.copy()
    const state = calls.reduce((before, call) => subject.apply(before, call).state, subject.initial)
    restarted.record({ kind: 'opened', observed: subject.observe(state) })
    return restarted.violation === undefined
  }
}

const trim = (upTo: number) => ({ kind: 'trim', upTo })
const truncate = (from: number) => ({ kind: 'truncate', from })

describe('log', () => {
  const log = adapterSubject('log')
  const append = (...entries: string[]) => ({ kind: 'append', entries })
  const start = append('a', 'b', 'c')

  test.each(['fails', 'fails but is visible'] as const)('an append that %s may survive a trim', (outcome) => {
    const allows = restartAfter(log, [start, 'returns'], [append('x', 'y'), outcome], [trim(1), 'returns'])
    expect(allows(start, trim(1))).toBe(true)
    expect(allows(start, append('x'), trim(1))).toBe(true)
    expect(allows(start, append('x', 'y'), trim(1))).toBe(true)
    expect(allows(start, append('y'), trim(1))).toBe(false)
    expect(allows(start, append('x', 'y'))).toBe(false)
    expect(allows(start)).toBe(false)
  })

  test('a failed append neither hides nor moves an acknowledged one', () => {
    const allows = restartAfter(log, [append('x'), 'fails'], [append('a'), 'returns'])
    expect(allows(append('a'))).toBe(true)
    expect(allows(append('x'))).toBe(false)
    expect(allows(append('x', 'a'))).toBe(false)
    expect(allows(append('a', 'x'))).toBe(false)
  })

  test('a failed append may survive part of an interrupted trim', () => {
    const allows = restartAfter(log, [start, 'returns'], [append('x'), 'fails'], [trim(2), 'is in flight'])
    expect(allows(start, append('x'), trim(1))).toBe(true)
    expect(allows(start, append('x'), trim(3))).toBe(false)
  })

  test('a failed append survives a truncation only if that removed nothing', () => {
    const truncatedAt = (from: number) =>
      restartAfter(log, [start, 'returns'], [append('x'), 'fails'], [truncate(from), 'returns'])
    expect(truncatedAt(3)(start, append('x'))).toBe(true)
    expect(truncatedAt(2)(start, append('x'))).toBe(false)
    expect(truncatedAt(2)(start, truncate(2), append('x'))).toBe(false)
  })

  test('several failed writes may survive together', () => {
    const allows = restartAfter(
      log,
      [start, 'returns'],
      [append('x'), 'fails'],
      [trim(2), 'fails'],
      [trim(1), 'returns'],
    )
    expect(allows(start, append('x'), trim(2))).toBe(true)
  })

  test('a write that the store rejected for certain must not survive', () => {
    const allows = restartAfter(log, [start, 'returns'], [append('x'), 'is rejected'], [trim(1), 'returns'])
    expect(allows(start, append('x'), trim(1))).toBe(false)
  })
})

test('key-value: a failed write may survive, but not overwrite a later one', () => {
  const failed = { kind: 'setAll', values: { a: 'x', b: 'y' } }
  const later = { kind: 'set', values: { a: 'z' } }
  const allows = restartAfter(adapterSubject('key-value'), [failed, 'fails'], [later, 'returns'])
  expect(allows(later)).toBe(true)
  expect(allows(failed, later)).toBe(true)
  expect(allows(later, failed)).toBe(false)
})

describe('raft', () => {
  const raft = adapterSubject('raft')
  const save = (currentTerm: number) => ({ kind: 'save', currentTerm, votedFor: 1 })
  const append = (...indexes: number[]) => ({
    kind: 'append',
    entries: indexes.map((index) => ({ index, term: 1, data: `data ${index}` })),
  })

  test('a failed append may survive a vote and a deferred purge', () => {
    const purge = { kind: 'purge', index: 1, term: 1 }
    const allows = restartAfter(
      raft,
      [append(1), 'returns'],
      [append(2), 'fails'],
      [save(2), 'returns'],
      [purge, 'returns'],
    )
    expect(allows(append(1, 2), save(2))).toBe(true)
    expect(allows(append(1, 2), save(2), purge)).toBe(true)
    expect(allows(append(1, 2), purge)).toBe(false)
  })

  test('a failed vote must not replace a later one', () => {
    expect(restartAfter(raft, [save(1), 'fails'], [save(2), 'returns'])(save(1))).toBe(false)
  })

  test('a failed truncation must not leave a gap', () => {
    const allows = restartAfter(
      raft,
      [append(1, 2), 'returns'],
      [truncate(2), 'fails'],
      [append(3), 'returns'],
    )
    expect(allows(append(1, 3))).toBe(false)
  })
})

test('paxos: a failed append may survive a promise, but not move a later append', () => {
  const paxos = adapterSubject('paxos')
  const append = (...entries: string[]) => ({ kind: 'appendEntries', entries })
  const promise = { kind: 'setPromise', ballot: { configId: 1, n: 1, priority: 0, pid: 1 } }
  expect(restartAfter(paxos, [append('x'), 'fails'], [promise, 'returns'])(append('x'), promise)).toBe(true)
  expect(restartAfter(paxos, [append('x'), 'fails'], [promise, 'returns'])(append('x'))).toBe(false)
  expect(restartAfter(paxos, [append('x'), 'fails'], [append('a'), 'returns'])(append('x', 'a'))).toBe(false)
})

test('LogStore: a failed append may survive a change of metadata, but not move a later append', () => {
  const log = logSubject(unused)
  const append = (...entries: string[]) => ({ kind: 'commit', ops: [{ kind: 'append', entries }] })
  const setMeta = { kind: 'commit', ops: [{ kind: 'setMeta', key: 'a', value: 'z' }] }
  expect(restartAfter(log, [append('x'), 'fails'], [setMeta, 'returns'])(append('x'), setMeta)).toBe(true)
  expect(restartAfter(log, [append('x'), 'fails'], [append('a'), 'returns'])(append('x', 'a'))).toBe(false)
})

test('state machine: a failed batch may survive a flush, but not replace a later batch', () => {
  const machine = stateMachineSubject(unused)
  const put = (value: string) => ({
    kind: 'apply',
    entries: [{ index: 1, term: 1, command: { kind: 'put', key: 'a', value } }],
  })
  const flush = { kind: 'flush' }
  expect(restartAfter(machine, [put('x'), 'fails'], [flush, 'returns'])(put('x'))).toBe(true)
  expect(
    restartAfter(machine, [put('x'), 'fails'], [put('a'), 'returns'], [flush, 'returns'])(put('x')),
  ).toBe(false)
})

describe('a write that a restart recovers without syncing it', () => {
  const set = (values: object) => ({ kind: 'set', values })
  const append = (...entries: string[]) => ({ kind: 'append', entries })

  /** Kills the store during `recovered`, restarts it, and makes the `later` steps. Then crashes it again. */
  function crashAfter(kind: keyof typeof storageKinds, recovered: object, ...later: (object | 'reopen')[]) {
    const subject = adapterSubject(kind)
    const oracle = new Oracle(subject)
    const open = (state: unknown) =>
      oracle.record({ kind: 'opened', observed: subject.observe(state), isUnsynced: true })
    oracle.record({ kind: 'started', at: 0, action: { kind: 'call', call: recovered, choices: [] } })
    open(subject.apply(subject.initial, recovered).state)
    for (const [at, call] of later.entries()) {
      if (call === 'reopen') {
        oracle.record({ kind: 'closed' })
        open(oracle.state)
        continue
      }
      const { result } = subject.apply(oracle.state, call)
      oracle.record({ kind: 'started', at: at + 1, action: { kind: 'call', call, choices: [] } })
      oracle.record({ kind: 'ended', result, isFaulted: false, isUnobserved: true })
    }
    expect(oracle.violation).toBeUndefined()
    return (text: 'kill' | 'power failure', ...calls: object[]): boolean => {
      const restarted = oracle.copy()
      const state = calls.reduce((before, call) => subject.apply(before, call).state, subject.initial)
      restarted.record({ kind: 'crashed', text, isPowerFailure: text === 'power failure' })
      restarted.record({ kind: 'opened', observed: subject.observe(state) })
      return restarted.violation === undefined
    }
  }

  test('may be lost by a power failure, unlike the writes that are acknowledged later', () => {
    const [a, b, c] = [set({ a: 'x' }), set({ b: 'y' }), set({ c: 'z' })]
    const allows = crashAfter('key-value', a, { kind: 'get', key: 'a' }, b, 'reopen', c)
    expect(allows('power failure', a, b, c)).toBe(true)
    expect(allows('power failure', b, c)).toBe(true)
    expect(allows('power failure', a, b)).toBe(false)
    expect(allows('power failure', a, c)).toBe(false)
    expect(allows('kill', b, c)).toBe(false)
  })

  test('must survive once an acknowledged entry follows it', () => {
    expect(crashAfter('log', append('x'))('power failure')).toBe(true)
    const allows = crashAfter('log', append('x'), append('a'))
    expect(allows('power failure', append('x', 'a'))).toBe(true)
    expect(allows('power failure', append('a'))).toBe(false)
    expect(allows('power failure')).toBe(false)
  })
})

test('a failed write that the next read does not show must stay hidden until a restart', () => {
  const oracle = new Oracle(adapterSubject('key-value'), [['a', 'old']])
  const start = (at: number, call: object) =>
    oracle.record({ kind: 'started', at, action: { kind: 'call', call, choices: [] } })
  start(0, { kind: 'set', values: { a: 'new' } })
  oracle.record({ kind: 'ended', result: { threw: 'EIO' }, isFaulted: true, observed: { 'key a': 'old' } })
  start(1, { kind: 'get', key: 'a' })
  expect(oracle.violation).toBeUndefined()
  oracle.record({
    kind: 'ended',
    result: { returned: { value: 'new' } },
    isFaulted: true,
    isUnobserved: true,
  })
  expect(oracle.violation?.rule).toBe('wrong-result')
})

test('a trace shows the restart that follows a failed read', () => {
  const events = [
    { kind: 'started', at: 0, action: { kind: 'call', call: trim(1), choices: [] } },
    { kind: 'ended', result: { threw: 'EIO' }, isFaulted: true, readError: { name: 'Poisoned' } },
  ] as const
  const lines = ['trim(1) threw EIO', 'read threw Poisoned']
  expect(toTraceSteps(events).map(formatStep)).toEqual(lines)
  expect(
    toTraceSteps([...events, { kind: 'stopping', how: 'crash' }, { kind: 'reopening' }]).map(formatStep),
  ).toEqual([...lines, 'crash and reopen'])
})

test('gives up on a restart if the failed writes have too many outcomes', () => {
  const setMany = (value: string) => ({
    kind: 'set',
    values: Object.fromEntries(Array.from({ length: 9 }, (_, at) => [`k${at}`, value])),
  })
  const failures = ['A', 'B', 'C', 'D'].map((value): Step => [setMany(value), 'fails'])
  const accepts = restartAfter(adapterSubject('key-value'), ...failures)
  expect(accepts()).toBe(true)
  expect(() => accepts(setMany('E'))).toThrow(TooLargeError)
})

test('accepts a mixture of many failed writes to the same few keys', () => {
  const set = (values: object) => ({ kind: 'set', values })
  const failures = [...'ABCDEF'].map((value): Step => [set({ k0: value, k1: value, k2: value }), 'fails'])
  expect(restartAfter(adapterSubject('key-value'), ...failures)(set({ k0: 'A', k1: 'B' }))).toBe(true)
})
