/** Checks that a call is not blamed for a sync that it has, but that a fault has kept it from reaching. */
import { describe, expect, test } from 'vitest'
import { seeded } from '../../dist/core/draw.js'
import { choicesForAction } from '../../dist/core/run.js'
import { checkCrash } from '../../dist/faults/check-crash.js'
import { aim, encodeAttempt, listInjections, noFault } from '../../dist/faults/injection.js'
import { noCrash } from '../../dist/faults/power-loss.js'
import { replayScenario } from '../../dist/faults/restarts.js'
import { ioErrorsMode } from '../../dist/faults/syscall-faults.js'
import { newScenario, Recording, type StorePoint } from '../../dist/recording/recording.js'
import { encodeSample, seedFor } from '../../dist/trace/crash-states.js'
import { recorders } from '../support/find.ts'

const slots = (query: string): string => new URL(`../stores/planted-slots.mjs?${query}`, import.meta.url).href

describe.each(recorders)('recorded by %s', (recorder) => {
  /**
   * Kills the first append after `call`, restarts the store, and checks a power failure at each later point.
   */
  async function diagnoseAfterKill(query: string, call: RegExp) {
    const target = { kind: 'log', adapterUrl: slots(query), recorder } as const
    const steps = [choicesForAction('call')]
    const { points } = await Recording.of(await newScenario(target, steps))
    const point = points.find(({ marks }) => call.test(`${marks().at(-1)?.text}`)) as StorePoint
    const kill = encodeSample(points, { point, seed: seedFor('kill', seeded(0)) })
    const restart = await Recording.of(await replayScenario(target, steps, [...kill, ...noCrash]))
    for (const later of restart.points) {
      const verdict = await checkCrash(target, { point: later, seed: seedFor('all lost', seeded(0)) })
      if (verdict.violation !== undefined) return verdict
    }
    return undefined
  }

  test('once a store syncs after its rename, its recovery is blamed instead', async () => {
    const rename = 'rename of store/next to store/#.log'
    const broken = await diagnoseAfterKill('bug=open-skips-directory&bug=lazy-rename', /^rename/)
    const fixed = await diagnoseAfterKill('bug=open-skips-directory', /^rename/)
    expect(broken?.cause).toBe(`no directory sync after the ${rename} during append`)
    expect(fixed?.cause).toBe(`recovery does not sync the ${rename} after a kill during append`)
    expect([fixed?.bug, ...(fixed?.explainedBy ?? [])]).not.toContain(broken?.bug)
    expect(await diagnoseAfterKill('', /^rename/)).toBeUndefined()
  })

  test('a write that a kill has left unsynced is blamed on the recovery too', async () => {
    expect(await diagnoseAfterKill('bug=open-skips-files', /^pwrite.*\.log/)).toMatchObject({
      cause: 'recovery does not sync the write to store/#.log after a kill during append',
    })
  })
})

test('an I/O error before the sync is named, instead of a missing sync', async () => {
  const target = { kind: 'log', adapterUrl: slots('bug=stats-before-sync'), recorder: 'node' } as const
  const steps = [choicesForAction('call'), choicesForAction('call')]
  const baseline = await Recording.of(await newScenario(target, steps), noFault)
  const stats = listInjections(baseline).filter(
    ({ call }) => call.effect === 'query' && call.at === 0 && call.path.endsWith('.log'),
  )
  const attempt = aim(stats, [], { seed: 0, runsOn: true })
  const { cause } = await ioErrorsMode.replay(target, steps, encodeAttempt(attempt))
  expect(cause).toBe('missing data after a failed query of store/#.log during append')
})
