/** Checks the events and violations that a `Run` reports. */

import { setImmediate } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { Action, Event } from '../../src/core/oracle.ts'
import { choiceForFault, Run, replayScript } from '../../src/core/run.ts'
import { type AnySubject, PendingResult } from '../../src/core/subject.ts'
import { formatStep } from '../../src/core/trace-steps.ts'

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
  expect(events).toEqual(['opened', 'started', 'ended', 'stopping'])
})

describe('a fault in background work', () => {
  const fail = (): never => {
    throw new Error('The background flush failed')
  }
  const refuse = (): never => {
    throw new RangeError('The argument is out of range')
  }
  /** What a call does. The model predicts the refusals, but not the failures. */
  const outcomes = {
    returns: () => undefined,
    'returns later': () => new PendingResult(setImmediate()),
    refuses: refuse,
    'refuses later': () => new PendingResult(setImmediate().then(refuse)),
    fails: fail,
    'fails later': () => new PendingResult(setImmediate().then(fail)),
  }
  type Outcome = keyof typeof outcomes

  const subject: AnySubject = {
    initial: 0,
    next: () => 'returns',
    apply: (state, call) => ({
      state,
      result: (call as Outcome).startsWith('refuses') ? { threw: 'RangeError' } : { returned: undefined },
      isDurable: false,
    }),
    observe: () => ({}),
    open: (_directory, failpoints) => ({
      perform(call) {
        failpoints.hit('flush')
        return outcomes[call as Outcome]()
      },
      observe: () => ({}),
      close: () => undefined,
      simulateCrash: () => undefined,
    }),
  }

  /** Injects `fault` into the first step, and returns the rule that the history violates. */
  async function violatedRule(steps: readonly (Outcome | 'wait')[], fault = choiceForFault(1, 'fails')) {
    const actions = [...steps, 'wait'].map((step, at): Action => {
      const choices = at === 0 ? [fault] : []
      return step === 'wait'
        ? { kind: 'wait', call: undefined, choices }
        : { kind: 'call', call: step, choices }
    })
    const { violation } = await new Run(subject, '').execute((_, at) => actions[at])
    return violation?.rule
  }

  describe.each(['fails', 'fails later'] as const)('and a call that %s', (failure) => {
    test.each(['returns', 'returns later', 'refuses', 'refuses later'] as const)(
      'are accepted after a call that %s',
      async (outcome) => {
        expect(await violatedRule([outcome, failure])).toBeUndefined()
        expect(await violatedRule(['returns', outcome, 'wait', failure])).toBeUndefined()
      },
    )

    test('do not excuse a later failure', async () => {
      expect(await violatedRule([failure, 'fails'])).toBe('wrong-result')
      expect(await violatedRule(['returns', failure, 'wait', 'fails'])).toBe('wrong-result')
      expect(await violatedRule(['returns', 'returns later', failure, 'fails'])).toBe('wrong-result')
    })
  })

  test('excuses nothing unless it was injected', async () => {
    expect(await violatedRule(['returns', 'fails'], 0)).toBe('wrong-result')
  })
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
  expect([violation, releases, trace.slice(-2).map(formatStep)]).toEqual([
    undefined,
    [method, 'close'],
    [line, 'close'],
  ])
})
