/** Checks that the histories with pauses reach a store's background work, and that a replay reaches the same. */
import { describe, expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { loadSubject } from '../../dist/core/adapter.js'
import { seeded } from '../../dist/core/draw.js'
import { drawLongHistory, drawRepetition, stepsPerRepeatedCall } from '../../dist/core/draw-steps.js'
import { newScenario, Recording } from '../../dist/recording/recording.js'
import { recorders } from '../support/find.ts'

const longHistory = { stepsPerPause: 100, draw: () => drawLongHistory(seeded(testSeed)).slice(-301) }
const repetition = {
  stepsPerPause: stepsPerRepeatedCall,
  draw: (subject) => drawRepetition(subject, { seed: testSeed, length: 50, start: subject.initial, from: 0 }),
}

/** Expects the same calls at the same steps with and without pauses. Returns the steps of the writes and syncs. */
async function recordTwice(work, recorder, { stepsPerPause, draw }) {
  const adapterUrl = new URL(`../stores/background-work.mjs?work=${work}`, import.meta.url).href
  const steps = draw(await loadSubject('key-value', adapterUrl))
  const scenario = await newScenario({ kind: 'key-value', adapterUrl, recorder }, steps)
  const listCalls = ({ syscalls }) => syscalls.map(({ at, effect }) => ({ at, effect }))
  const pauses = { stepsPerPause, isLongEnough: () => false }
  const calls = listCalls(await Recording.of(scenario, { pauses }))
  expect(listCalls(await Recording.of(scenario))).toEqual(calls)
  const stepsOf = (wanted) => calls.filter(({ effect }) => effect === wanted).map(({ at }) => at)
  return { writes: stepsOf('write'), syncs: stepsOf('sync'), reopening: steps.length - 1 }
}

describe(`with the seed ${testSeed}`, () => {
  describe.each(recorders)('under %s', (recorder) => {
    test.each(Object.entries({ 'the long history': longHistory, 'a repetition': repetition }))(
      'blocking work follows even the last call of %s',
      async (_, history) => {
        const { syncs, reopening } = await recordTwice('blocking', recorder, history)
        expect(syncs.at(-1)).toBe(reopening - 1)
      },
    )
  })

  // Under strace, these calls run on the real thread pool, so their steps vary.
  test.each(['callback', 'handle', 'stream'])('calls overtake asynchronous work with a %s', async (work) => {
    const { writes, syncs } = await recordTwice(work, 'node', longHistory)
    expect(syncs.length).toBeGreaterThan(5)
    expect(syncs[0] - writes[0]).toBeGreaterThan(10)
  })
})
