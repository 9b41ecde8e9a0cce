/** Checks the history in a report against the calls that the adapter has really received. */

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { defineAdapter } from '../../src/adapters/index.ts'
import { choicesForAction, Run, replayScript } from '../../src/core/run.ts'
import type { AnySubject } from '../../src/core/subject.ts'
import { formatStep } from '../../src/core/trace-steps.ts'

const scenarios = fc.record({
  actions: fc.array(fc.constantFrom('call', 'reopen', 'crash', 'tick')),
  methods: fc.subarray(['close', 'simulateCrash']),
  /** The number of the adapter's call that fails, and leaves the store unreadable. */
  failing: fc.integer({ min: 2, max: 10 }),
  closesAfterError: fc.boolean(),
})

test('a history lists each open, write, close and crash, and the one that failed', async () => {
  const directory = temporaryDirectory()
  const property = fc.property(scenarios, async ({ actions, methods, failing, closesAfterError }) => {
    const received: string[] = []
    const values: Record<string, string> = {}
    let isPoisoned = false
    function receive(name: string): void {
      isPoisoned = received.push(name) === failing
      if (isPoisoned) throw new Error(`EIO in call ${failing}`)
    }
    const subject = defineAdapter({
      name: 'spy',
      kind: 'key-value',
      open: () => receive('reopen'),
      set(_, { key, value }) {
        receive('set')
        values[key] = value
      },
      read: () => (isPoisoned ? Promise.reject(new Error('poisoned')) : { values }),
      ...(methods.includes('close') && { close: () => receive('close') }),
      ...(methods.includes('simulateCrash') && { simulateCrash: () => receive('crash') }),
    }).subjects['key-value'] as AnySubject
    const run = new Run(subject, directory, { hasExternalFaults: true, closesAfterError })
    const { trace, violation } = await run.execute(replayScript(subject, actions.map(choicesForAction)))
    expect(violation).toBeUndefined()
    const text = trace.map(formatStep).join('\n')
    expect(text.match(/\b(reopen|set|close(?! failed)|crash)\b/g) ?? []).toEqual(received.slice(1))
    if (failing < received.length) expect(text).toContain('EIO in call')
  })
  await fc.assert(property, propertyParameters(200))
})
