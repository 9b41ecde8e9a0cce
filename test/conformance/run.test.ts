/** Checks the events and violations that a `Run` reports. */
import { expect, test } from 'vitest'
import type { Event } from '../../conformance/src/core/oracle.ts'
import { choiceForFault, Run, replayScript } from '../../conformance/src/core/run.ts'
import { type AnySubject, PendingResult } from '../../conformance/src/core/subject.ts'

test('emits no event for a write that settles during the final close', async () => {
  const subject: AnySubject = {
    initial: 0,
    next: () => 'write',
    apply: (state) => ({ state, result: { returned: undefined }, isDurable: true }),
    observe: () => ({}),
    open() {
      let end = (): void => undefined
      const written = new Promise<void>((resolve) => {
        end = resolve
      })
      const nothing = () => undefined
      return {
        perform: () => new PendingResult(written),
        observe: () => ({}),
        close: () => end(),
        simulateCrash: nothing,
      }
    },
  }
  const events: Event['kind'][] = []
  const run = new Run(subject, '', { onEvent: ({ kind }) => events.push(kind) })
  await run.execute(replayScript(subject, [[]]))
  expect(events).toEqual(['opened', 'started', 'ended'])
})

test.each([
  ['accepts a failed call after a fault in background work', 2, undefined],
  ['reports a failed call when no fault was injected', 0, 'wrong-result'],
])('%s', async (_, fault, rule) => {
  const subject: AnySubject = {
    initial: 0,
    next: () => 'write',
    apply: (state) => ({ state, result: { returned: undefined }, isDurable: false }),
    observe: () => ({}),
    open(_directory, failpoints) {
      let calls = 0
      const perform = () => {
        if (calls++ === 1) throw new Error('The store is poisoned')
        failpoints.hit('flush')
      }
      const nothing = () => undefined
      return { perform, observe: () => ({}), close: nothing, simulateCrash: nothing }
    },
  }
  const { violation } = await new Run(subject, '').execute(replayScript(subject, [[fault], []]))
  expect(violation?.rule).toBe(rule)
})

test.each([
  ['fails', 'simulateCrash', 'crash and reopen'],
  ['fails with EIO', 'close', 'close and reopen'],
] as const)('after a failpoint %s, restarts an unreadable store with %s', async (fault, method, line) => {
  const releases: string[] = []
  const subject: AnySubject = {
    initial: 0,
    next: () => 'write',
    apply: (state) => ({ state, result: { returned: undefined }, isDurable: true }),
    observe: () => ({}),
    open(_directory, failpoints) {
      let isPoisoned = false
      const observe = () => {
        if (isPoisoned) throw new Error('The store is poisoned')
        return {}
      }
      return {
        perform() {
          isPoisoned = failpoints.hit('flush') !== undefined
          observe()
        },
        observe,
        close: () => releases.push('close'),
        simulateCrash: () => releases.push('simulateCrash'),
      }
    },
  }
  const script = replayScript(subject, [[choiceForFault(1, fault)]])
  const { violation, trace } = await new Run(subject, '').execute(script)
  expect([violation, releases, trace.at(-1)]).toEqual([undefined, [method, 'close'], line])
})
