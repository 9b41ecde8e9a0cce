/** A pending write can be acknowledged before its step ends or afterwards. The oracle must demand the same of both. */
import { expect, test } from 'vitest'
import { type Event, Oracle } from '../../src/core/oracle.ts'
import type { AnySubject, CallResult } from '../../src/core/subject.ts'

const success = { returned: undefined }

/** The state is a string. Each call appends its letter twice, and a crash can separate the two. */
const subject: AnySubject = {
  initial: '',
  next: () => expect.unreachable(),
  open: () => expect.unreachable(),
  apply: (state, letter) => ({ state: `${state}${letter}${letter}`, result: success, isDurable: true }),
  partialStates: (state, letter) => [`${state}${letter}`],
  observe: (state) => ({ text: `${state}` }),
}

const letters = ['a', 'b', 'c']

/** Every state that the three calls can leave, whether or not it is valid. */
const states = letters.reduce(
  (prefixes, letter) => prefixes.flatMap((prefix) => [0, 1, 2].map((count) => prefix + letter.repeat(count))),
  [''],
)

/** Records the start of step `at`, and returns the event that would end it. */
function start(oracle: Oracle, at: number, result: CallResult, call = letters[at]): Event {
  oracle.record({ kind: 'started', at, action: { kind: 'call', call, choices: [] } })
  const isFaulted = 'threw' in result
  const state = isFaulted ? oracle.state : subject.apply(oracle.state, call).state
  return { kind: 'ended', result, isFaulted, observed: subject.observe(state) }
}

function recoverableAfter(oracle: Oracle, ...events: Event[]): string[] {
  const running = oracle.copy()
  for (const event of events) running.record(event)
  return states.filter((state) => {
    const restarted = running.copy()
    restarted.record({ kind: 'opened', observed: subject.observe(state) })
    return restarted.violation === undefined
  })
}

const results: CallResult[] = [success, { isPending: true }, { threw: 'EIO' }]

test.each(results.flatMap((first) => results.map((second) => [first, second] as const)))(
  'an acknowledged write must survive whole, after the results %o and %o',
  (first, second) => {
    const oracle = new Oracle(subject)
    oracle.record(start(oracle, 0, first))
    oracle.record(start(oracle, 1, second))
    const ended = start(oracle, 2, { isPending: true })
    const settled: Event = { kind: 'settled', at: 2, result: success, isFaulted: false }

    const expected = recoverableAfter(oracle, ended, settled)
    expect(new Set(expected.map((state) => state.slice(-2)))).toEqual(new Set(['cc']))
    expect.soft(recoverableAfter(oracle, settled, ended), 'acknowledged within its step').toEqual(expected)
    expect.soft(recoverableAfter(oracle, settled), 'crashed before its step ended').toEqual(expected)

    const withoutWrite = expect.arrayContaining(expected.map((state) => state.slice(0, -2)))
    expect(recoverableAfter(oracle, ended), 'not acknowledged').toEqual(withoutWrite)
    expect(recoverableAfter(oracle), 'in flight').toEqual(withoutWrite)
  },
)

test('an acknowledged empty write does not demand an earlier write that was rolled back', () => {
  const oracle = new Oracle(subject)
  start(oracle, 0, { isPending: true })
  oracle.record({ kind: 'settled', at: 0, result: { threw: 'ENOSPC' }, isFaulted: true })
  oracle.record({ kind: 'ended', result: { isPending: true }, isFaulted: true, observed: { text: '' } })
  const ended = start(oracle, 1, { isPending: true }, '')
  const settled: Event = { kind: 'settled', at: 1, result: success, isFaulted: false }

  expect(recoverableAfter(oracle, settled, ended)).toEqual([''])
  expect(recoverableAfter(oracle, ended, settled)).toEqual([''])
})
