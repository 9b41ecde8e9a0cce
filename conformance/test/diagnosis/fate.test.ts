import { expect, test } from 'vitest'
import type { Survival } from '../../../src/disk/index.ts'
import { formatStep } from '../../src/core/trace-steps.ts'
import { diagnoseScripted } from '../support/scripted-crash.ts'
import { recordScript } from '../support/scripted-trace.ts'

const zeroed = 'the rest of the block from byte 100 was zeroed'
const zeros = 'the lost bytes read as zeros'
const cutOff = 'its new size was not written, so the file ends after 1022 bytes'

test.each<[string, (Survival | undefined)[], string]>([
  ['ftruncate a 100', ['whole'], `torn: ftruncate a (the file kept its old size, but ${zeroed})`],
  [
    'ftruncate a 100',
    [new Set([1])],
    `torn: ftruncate a (the file kept its old size, but part of ${zeroed})`,
  ],
  ['ftruncate a 100', [], 'lost: ftruncate a'],
  ['rename a d/a', ['whole'], 'torn: rename a to d/a (the file has both names)'],
  ['write a 1022 data', [new Set([1]), 'whole'], `torn: pwrite64 a, 4 bytes at 1022 (${zeros})`],
  [
    'write a 1022 data',
    ['whole', 1024],
    'torn: pwrite64 a, 4 bytes at 1022 (the file grew only to 1024 bytes)',
  ],
  ['write a 1022 data', ['whole'], 'lost: pwrite64 a, 4 bytes at 1022 (its new size was not written)'],
  [
    'write a 1022 data',
    [undefined, 'whole'],
    `lost: pwrite64 a, 4 bytes at 1022 (the file grew without the data; ${zeros})`,
  ],
  ['write a 1020 data', ['whole'], `torn: pwrite64 a, 4 bytes at 1020 (${cutOff})`],
  ['write a 1020 letters', [new Set([0])], `torn: pwrite64 a, 7 bytes at 1020 (${cutOff})`],
  [
    'write a 1020 letters',
    [new Set([1])],
    'lost: pwrite64 a, 7 bytes at 1020 (its new size was not written)',
  ],
])('reports one fate for %s with the survivors %o', async (call, parts, line) => {
  expect(await describeFates([call], parts)).toEqual([line])
})

test('a write is not lost if a later one has made the file long enough for it', async () => {
  const calls = ['write a 1022 xy', 'write a 1024 z']
  expect(await describeFates(calls, ['whole', undefined, undefined, 'whole'])).toEqual([
    'persisted: pwrite64 a, 2 bytes at 1022',
    `lost: pwrite64 a, 1 bytes at 1024 (the file grew without the data; ${zeros})`,
  ])
})

/** Each call makes two changes, and `parts` says what survives of each. */
async function describeFates(calls: readonly string[], parts: readonly (Survival | undefined)[]) {
  const script = ['mkdir d', 'create a', `write a 0 ${'x'.repeat(1022)}`, 'sync', ...calls]
  const point = recordScript(script).addPoint('end', false)
  const first = point.disk.changeCount - 2 * calls.length
  const survivors = new Map(parts.flatMap((part, at) => (part ? [[first + at, part] as const] : [])))
  const failing = point.disk.afterPowerLoss(survivors).hash()
  const { trace } = await diagnoseScripted(
    {
      point,
      check: async (disk) => ({
        violation: disk.hash() === failing ? { rule: 'unusable', text: 'failed' } : undefined,
        trace: [],
      }),
    },
    survivors,
  )
  return trace.map(formatStep)
}
