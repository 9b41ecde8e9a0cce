import { expect, test } from 'vitest'
import { diagnose } from '../../conformance/src/faults/diagnose.ts'
import type { Survival } from '../../src/base/disk/index.ts'
import { recordScript } from './scripted-trace.ts'

const zeroed = 'the rest of the block from byte 100 was zeroed'

test.each<[string, (Survival | undefined)[], string]>([
  ['ftruncate a 100', ['whole'], `torn: ftruncate a (the file kept its old size, but ${zeroed})`],
  [
    'ftruncate a 100',
    [new Set([1])],
    `torn: ftruncate a (the file kept its old size, but part of ${zeroed})`,
  ],
  ['ftruncate a 100', [], 'lost: ftruncate a'],
  ['rename a d/a', ['whole'], 'torn: rename a to d/a (the file has both names)'],
  ['write a 1022 data', [new Set([1]), 'whole'], 'torn: pwrite64 a, 4 bytes at 1022'],
  [
    'write a 1022 data',
    ['whole', 1024],
    'torn: pwrite64 a, 4 bytes at 1022 (the file grew only to 1024 bytes)',
  ],
  ['write a 1022 data', ['whole'], 'lost: pwrite64 a, 4 bytes at 1022 (its new size was not written)'],
  [
    'write a 1022 data',
    [undefined, 'whole'],
    'lost: pwrite64 a, 4 bytes at 1022 (the file grew without the data)',
  ],
])('reports one fate for %s with the survivors %o', async (call, parts, line) => {
  const point = recordScript(['mkdir d', 'create a', `write a 0 ${'x'.repeat(1022)}`, 'sync', call]).addPoint(
    'end',
    false,
  )
  const first = point.disk.changeCount - 2
  const survivors = new Map(parts.flatMap((part, at) => (part ? [[first + at, part] as const] : [])))
  const failing = point.disk.afterPowerLoss(survivors).hash()
  const { trace } = await diagnose(
    {
      point,
      hasData: true,
      survivesKill: async () => true,
      findRoutineFiles: async () => () => false,
      check: async (disk) => ({
        violation: disk.hash() === failing ? { rule: 'unusable', text: 'failed' } : undefined,
        trace: [],
      }),
    },
    survivors,
  )
  expect(trace).toEqual([line])
})
