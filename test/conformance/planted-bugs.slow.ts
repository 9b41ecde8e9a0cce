/** Checks that the crash tests detect each planted bug within a bounded number of trials. */
import { register } from 'node:module'
import { describe, expect, test } from 'vitest'
import type { Kind } from '../../conformance/dist/core/adapter.js'
import { faultModes } from '../../conformance/dist/faults/index.js'
import { type PlantedBug, plantedBugs } from './planted-bugs.ts'

register('./bug-loader.mjs', import.meta.url)

const maxTrials = { 'in-process': 80, failpoints: 800 }

/** @param store The name of an adapter in conformance/src/holdfast/stores. */
async function find(store: string, kind: Kind, { caughtBy, ...bug }: PlantedBug, trials?: number) {
  const modeName: keyof typeof maxTrials = caughtBy ?? 'in-process'
  const adapterUrl = new URL(`../../conformance/dist/holdfast/stores/${store}.js`, import.meta.url)
  adapterUrl.searchParams.set('bug', JSON.stringify(bug))
  const mode = faultModes.find(({ name }) => name === modeName)
  let remaining = trials ?? maxTrials[modeName]
  const target = { kind, adapterUrl: adapterUrl.href }
  for await (const { violation } of mode?.trials(target, 1, Number.POSITIVE_INFINITY) ?? [])
    if (violation !== undefined || --remaining === 0) return violation
  return undefined
}

describe.each(Object.entries(plantedBugs))('%s', (store, kinds) => {
  describe.each(Object.entries(kinds))('%s', (kind, bugs) => {
    test('finds no violation in unmodified code', async () => {
      const [{ file, find: line }] = Object.values<PlantedBug>(bugs) as [PlantedBug]
      expect(await find(store, kind as Kind, { file, find: line, replace: line }, 10)).toBeUndefined()
    })

    test.each(Object.entries<PlantedBug>(bugs))('%s', async (_, bug) => {
      expect(await find(store, kind as Kind, bug)).toBeDefined()
    })
  })
})
