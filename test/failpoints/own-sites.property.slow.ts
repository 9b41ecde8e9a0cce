import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { builtInSites, FailpointRegistry } from '../../failpoints/index.ts'
import { propertyParameters } from '../support/property-parameters.ts'

const calls = {
  hit: (registry, site) => registry.hit(site),
  arm: (registry, site) => registry.arm(site, '1*off->50%return(a)').site,
  configure: (registry, site) => registry.configure(`${site}=1*return(b)->1*throw`),
  disarm: (registry, site) => registry.disarm(site),
  countHits: (registry) => registry.countHits(true),
} satisfies Record<string, (registry: FailpointRegistry, site: string) => unknown>

interface Step {
  readonly call: keyof typeof calls
  readonly site: string
}

/** Runs `steps` on a new registry, and returns the outcomes of those at `observed`. */
function outcomesAt(observed: string, steps: readonly Step[]): unknown[] {
  const registry = new FailpointRegistry({ seed: 1 })
  const outcomes = steps.map(({ call, site }) => {
    try {
      return calls[call](registry, site)
    } catch (error) {
      return String(error)
    }
  })
  return outcomes.filter((_, index) => steps[index]?.site === observed)
}

test('a site behaves the same whatever happens at other sites', async () => {
  const sites = ['vote.reply', 'vote.replay', 'raft.vote', 'log.close', 'log.clos']
  const step = fc.record({
    call: fc.constantFrom(...(Object.keys(calls) as Step['call'][])),
    site: fc.constantFrom(...sites),
  })
  await fc.assert(
    fc.property(fc.array(step, { size: 'medium' }), (steps) => {
      for (const site of sites) {
        const alone = steps.filter((each) => each.site === site)
        expect(outcomesAt(site, steps)).toStrictEqual(outcomesAt(site, alone))
      }
    }),
    propertyParameters(30),
  )
})

test('refuses a built-in site with one character added, removed or replaced', async () => {
  const names = builtInSites.map(({ name }) => name)
  const inserted = fc.constantFrom('', ...'aesX_-.')
  await fc.assert(
    fc.property(fc.constantFrom(...names), fc.nat(), fc.nat(1), inserted, (name, position, removed, text) => {
      const offset = position % (name.length + 1)
      const misspelled = name.slice(0, offset) + text + name.slice(offset + removed)
      fc.pre(!names.includes(misspelled))
      expect(() => new FailpointRegistry().configure(`${misspelled}=off`)).toThrow(/did you mean|syntax/)
    }),
    propertyParameters(200),
  )
})
