/** Checks that an overlapping call counts as durable as soon as it returns, whatever the others do. */
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { defineAdapter } from '../../src/adapters/index.ts'
import { type Event, Oracle } from '../../src/core/oracle.ts'
import { Run } from '../../src/core/run.ts'
import type { AnySubject } from '../../src/core/subject.ts'
import { formatStep, toTraceSteps } from '../../src/core/trace-steps.ts'

/** What a store could show, right or wrong, after a call that writes a, b and c. */
const states = ['', 'a', 'b', 'c', 'ab', 'ac', 'bc', 'abc']

const kinds = {
  'key-value': {
    method: 'set',
    call: { kind: 'set', values: { a: '', b: '', c: '' } },
    toState: (names: string) => Array.from(names, (key) => [key, '']),
  },
  log: {
    method: 'append',
    call: { kind: 'append', entries: ['a', 'b'], concurrent: ['c'] },
    toState: (names: string) => ({ first: 0, entries: [...names] }),
  },
}

/** Runs the call on a store that acknowledges the given parts in order, and then fails the others. */
async function acknowledge(kind: keyof typeof kinds, parts: readonly number[]) {
  const { method, call } = kinds[kind]
  const writes: { resolve(): void; reject(error: Error): void }[] = []
  const write = () =>
    new Promise<void>((resolve, reject) => {
      if (writes.push({ resolve, reject }) === 1) setImmediate(finish)
    })
  const finish = () => {
    for (const part of parts) writes[part]?.resolve()
    for (const { reject } of writes) reject(new Error('EIO'))
  }
  const read = () => (kind === 'log' ? { entries: [] } : { values: {} })
  const { subjects } = defineAdapter({
    name: 'scripted',
    kind,
    open: () => 0,
    read,
    [method]: write,
  } as never)
  const subject = subjects[kind] as AnySubject
  const events: Event[] = []
  const run = new Run(subject, temporaryDirectory(), { onEvent: (event) => events.push(event) })
  await run.execute((_, at) => (at === 0 ? { kind: 'call', call, choices: [] } : undefined))
  return {
    subject,
    inFlight: events.slice(
      0,
      events.findIndex(({ kind }) => kind === 'ended'),
    ),
  }
}

test.each([
  ['key-value', [0], ['a', 'ab', 'ac', 'abc']],
  ['key-value', [2], ['c', 'ac', 'bc', 'abc']],
  ['key-value', [2, 1], ['bc', 'abc']],
  ['log', [], ['', 'a', 'c', 'ab', 'abc']],
  ['log', [0], ['ab', 'abc']],
  ['log', [1], ['c', 'ac', 'abc']],
] as const)('%s: once the calls %j have returned, only %j may remain', async (kind, parts, expected) => {
  const { subject, inFlight } = await acknowledge(kind, parts)
  const { toState } = kinds[kind]
  const allowed = (ending: (observed: ReturnType<AnySubject['observe']>) => Event[]) =>
    states.filter((names) => {
      const oracle = new Oracle(subject)
      for (const event of [...inFlight, ...ending(subject.observe(toState(names)))]) oracle.record(event)
      return oracle.violation === undefined
    })
  const failure = { kind: 'ended', result: { threw: 'EIO' }, isFaulted: true } as const
  expect(allowed((observed) => [{ kind: 'opened', observed }])).toEqual(expected)
  expect(allowed((observed) => [{ ...failure, observed }])).toEqual(expected)
  expect(allowed((observed) => [failure, { kind: 'opened', observed }])).toEqual(expected)
})

test('a trace names the calls that had returned, unless all of them did', async () => {
  const { inFlight } = await acknowledge('log', [1])
  const call = 'append(entries: [a, b], concurrent: [c])'
  expect(toTraceSteps(inFlight).map(formatStep)).toEqual([
    `${call} was in flight`,
    'the step above makes several calls at once, and the second of them had already returned',
  ])
  const ended = { kind: 'ended', result: { returned: undefined }, isFaulted: false } as const
  expect(toTraceSteps([...inFlight, ended]).map(formatStep)).toEqual([`${call} returned`])
})
