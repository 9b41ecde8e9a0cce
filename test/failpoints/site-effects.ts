/** Arms each site in turn, reaches it, and compares what happens with what the docs say. */
import { setImmediate } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { type BuiltInSite, FailpointRegistry } from '../../failpoints/index.ts'
import { ClosedError } from '../../src/base/index.ts'
import type { Scenario } from './site-scenarios.ts'

/** Returns the error of `call`, or `undefined` if it succeeds. */
async function failureOf(call: () => unknown): Promise<(Error & { inDoubt?: boolean }) | undefined> {
  try {
    await call()
    return undefined
  } catch (error) {
    return error as Error
  }
}

/** Arms the site and starts the call that reaches it. */
async function start(scenario: Scenario, actions: string) {
  const failpoints = new FailpointRegistry()
  failpoints.countHits(true)
  const fixture = scenario.create(failpoints)
  const store = scenario.act && (await fixture.open())
  await scenario.prepare?.(store)
  const armed = failpoints.arm(scenario.site, actions)
  const outcome = failureOf(() => (scenario.act ? scenario.act(store) : fixture.open()))
  async function changeAfterReopen(): Promise<'kept' | 'lost' | undefined> {
    if (scenario.hasChange === undefined) return undefined
    failpoints.disarmAll()
    const reopened = await fixture.open()
    const hasChange = await scenario.hasChange(reopened)
    await fixture.close(reopened)
    return hasChange ? 'kept' : 'lost'
  }
  return { failpoints, fixture, store, armed, outcome, changeAfterReopen }
}

export function testSiteEffects(sites: readonly BuiltInSite[], scenarios: readonly Scenario[]): void {
  test('has a scenario for every site', () => {
    expect(new Set(scenarios.map(({ site }) => site))).toEqual(new Set(sites.map(({ name }) => name)))
  })

  describe.each(scenarios.map((each) => [each.site, each.kind, each] as const))(
    '%s in the %s',
    (name, _, scenario) => {
      const site = sites.find((each) => each.name === name) as BuiltInSite

      test.each([
        ['return', site.effect],
        ['return(ENOSPC)', site.effect],
        ['return(EIO)', site.effectOfEio],
      ])('%s has the documented effect', async (action, effect) => {
        const { failpoints, fixture, store, armed, outcome, changeAfterReopen } = await start(
          scenario,
          `1*${action}`,
        )
        const error = await outcome
        const refusal = store === undefined ? undefined : await failureOf(() => fixture.probe(store))
        if (store !== undefined) await failureOf(() => fixture.close(store))
        const isClosed = store === undefined || (refusal instanceof ClosedError && refusal.kind === 'store')
        expect(armed.hits, error?.stack).toBeGreaterThan(0)
        expect({
          error: error?.name,
          inDoubt: error?.inDoubt ?? false,
          store: isClosed ? 'closed' : refusal === undefined ? 'usable' : 'poisoned',
          change: await changeAfterReopen(),
        }).toEqual(effect)
        // A site that is missing from the table would pass for a program's own.
        expect(failpoints.sites().filter(({ description }) => description === undefined)).toEqual([])
      })

      if (!site.canHold) {
        test.each(['pause', '1*off->delay(1)'])('rejects %s', (actions) => {
          expect(() => new FailpointRegistry().arm(name, actions)).toThrow(
            expect.objectContaining({ code: 'FAILPOINT_CANNOT_HOLD' }),
          )
        })
        return
      }

      test('pause holds the call until it is released', async () => {
        const { failpoints, fixture, store, outcome, changeAfterReopen } = await start(scenario, '1*pause')
        await failpoints.whenHeld(name)
        for (let turn = 0; turn < 10; turn++)
          expect(await Promise.race([outcome, setImmediate('held')])).toBe('held')
        expect(failpoints.release(name)).toBe(1)
        expect(await outcome).toBeUndefined()
        await fixture.crash(store)
        expect(await changeAfterReopen()).toBe('kept')
      })

      test('closing the store ends a held call, which succeeds only if its change is kept', async () => {
        const { failpoints, fixture, store, outcome, changeAfterReopen } = await start(scenario, 'pause')
        await failpoints.whenHeld(name)
        await fixture.close(store)
        const error = await outcome
        expect(failpoints.sites().filter(({ held }) => held > 0)).toEqual([])
        expect([error === undefined, await changeAfterReopen()]).not.toEqual([true, 'lost'])
      })

      test('a crash rejects a held call, and writes nothing more', async () => {
        const { failpoints, fixture, store, outcome, changeAfterReopen } = await start(scenario, 'pause')
        await failpoints.whenHeld(name)
        await fixture.crash(store)
        const change = await changeAfterReopen()
        expect(await outcome).toMatchObject({ code: expect.stringMatching(/^HOLDFAST_/) })
        expect(change).toBe(/\.(flush|after_publish)$/.test(name) ? 'kept' : 'lost')
      })
    },
  )
}
