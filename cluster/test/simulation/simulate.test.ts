import { expect, test } from 'vitest'
import { engineTest } from '../engines/engine-test.ts'
import { run } from './words.ts'

engineTest('accepts errors as results, and restores the global clock', async () => {
  const real = Date
  const report = await run({ apply: () => new Error('sold out') }, { seeds: 1, members: 2 })
  expect(report.commands).toBeGreaterThan(0)
  expect(Date).toBe(real)
})

engineTest('detects a random result', async () => {
  await expect(run({ apply: () => Math.random() })).rejects.toThrow(
    /another result.*\n {2}result: expected [\d.]+, got [\d.]+/,
  )
})

test.each([
  { machine: {} },
  { protocol: 'zab' },
  { members: 0 },
  { seeds: 1.5 },
  { seed: -1 },
  { faults: ['flood'] },
  { runs: 1 },
])('rejects the option %j', async (options) => {
  const expected = { name: 'InvalidArgumentError', argument: Object.keys(options)[0] }
  await expect(run({}, options as object)).rejects.toMatchObject(expected)
})
