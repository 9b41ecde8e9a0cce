/** The crash tests find each bug that is planted in Holdfast, and soon. */
import { register } from 'node:module'
import { describe, expect, test } from 'vitest'
import type { Kind } from '../../conformance/dist/core/adapter.js'
import { endings } from '../../conformance/dist/faults/index.js'
import { type PlantedBug, plantedBugs } from './planted-bugs.ts'

register('./bug-loader.mjs', import.meta.url)

const trialsMax = { abandon: 80, sweep: 800 }

/** `store`: the name of one of Holdfast's own adapters. */
async function find(store: string, kind: Kind, { caughtBy, ...bug }: PlantedBug, trials?: number) {
  const by: keyof typeof trialsMax = caughtBy ?? 'abandon'
  const adapterUrl = new URL(`../../conformance/dist/stores/${store}.js`, import.meta.url)
  adapterUrl.searchParams.set('bug', JSON.stringify(bug))
  const ending = endings.find(({ name }) => name === by)
  let left = trials ?? trialsMax[by]
  const target = { kind, adapterUrl: adapterUrl.href }
  for await (const { finding } of ending?.trials(target, 1, new AbortController().signal) ?? [])
    if (finding !== undefined || --left === 0) return finding
  return undefined
}

describe.each(Object.entries(plantedBugs))('%s', (store, kinds) => {
  describe.each(Object.entries(kinds))('%s', (kind, bugs) => {
    test('nothing is found where the line is as it was', async () => {
      const [{ file, find: line }] = Object.values<PlantedBug>(bugs) as [PlantedBug]
      expect(await find(store, kind as Kind, { file, find: line, replace: line }, 10)).toBeUndefined()
    })

    test.each(Object.entries<PlantedBug>(bugs))('%s', async (_, bug) => {
      expect(await find(store, kind as Kind, bug)).toBeDefined()
    })
  })
})
