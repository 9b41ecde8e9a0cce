import { setTimeout } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { inParallel } from '../../src/core/parallel.ts'

test('results keep their order, and only a new cause waits for the running checks', async () => {
  const causes = [undefined, 'lost', undefined, 'lost', undefined, 'torn', undefined, undefined]
  let running = 0
  const check = async (at: number) => {
    running += 1
    await setTimeout(causes[at] ? 0 : 5)
    running -= 1
    return { at, violation: causes[at], cause: causes[at] }
  }
  const order: number[] = []
  const paused: boolean[] = []
  for await (const { at, violation } of inParallel(causes.keys(), check, 3)) {
    order.push(at)
    if (violation) paused.push(running === 0)
  }
  expect(order).toEqual([...causes.keys()])
  expect(paused).toEqual([true, false, true])
})
