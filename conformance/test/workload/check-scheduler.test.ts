import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { inParallel } from '../../src/core/parallel.ts'
import { CheckScheduler } from '../../src/workload/check-scheduler.ts'

/** Makes 40 checks. `fails` is given the number of a check, and whether another was running at its start. */
async function runChecks(width: number, fails: (n: number, isCrowded: boolean) => boolean) {
  const scheduler = new CheckScheduler()
  let [running, runs] = [0, 0]
  const check = async (n: number) => {
    const isCrowded = running > 0
    running += 1
    runs += 1
    await setImmediate()
    running -= 1
    return fails(n, isCrowded) ? `${n}` : undefined
  }
  const failures: string[] = []
  const schedule = async (n: number) => ({ violation: await scheduler.run(() => check(n)), cause: 'any' })
  for await (const { violation } of inParallel(Array(40).keys(), schedule, width))
    if (violation !== undefined) failures.push(violation)
  return { failures, runs, hasInterference: scheduler.hasInterference }
}

test('reports only the failures that repeat alone, and then stops overlapping', async () => {
  const result = await runChecks(4, (n, isCrowded) => isCrowded || n === 2 || n === 30)
  expect(result).toMatchObject({ failures: ['2', '30'], hasInterference: true })
  expect(result.runs, 'only the checks that were under way are repeated').toBeLessThanOrEqual(44)
})

test('confirms only the first failures', async () => {
  const { failures, runs, hasInterference } = await runChecks(4, () => true)
  expect([failures.length, hasInterference]).toEqual([40, false])
  expect(runs).toBeGreaterThanOrEqual(48)
  expect(runs).toBeLessThan(52)
})

test('does not repeat a check that ran alone', async () => {
  expect((await runChecks(1, () => true)).runs).toBe(40)
})
