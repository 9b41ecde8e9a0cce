import { expect, test, vi } from 'vitest'
import { crashSites } from '../../src/simulation/engine/engine-process.ts'
import { generateEngineSchedule } from '../../src/simulation/engine/engine-schedule.ts'
import { engineFaults } from '../../src/simulation/engine/simulate-engine.ts'
import { minimize } from '../../src/simulation/schedule/seeds.ts'

test('reports its progress every 15 seconds, and ends after 100 runs', async () => {
  let runs = 0
  using _ = vi.spyOn(performance, 'now').mockImplementation(() => 1000 * runs)
  using write = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  const schedule = generateEngineSchedule(7, { nodes: 3, faults: engineFaults, leases: false, crashSites })
  await minimize(schedule, { message: 'It broke\nThe explanation' }, async () => {
    runs += 1
    return { violation: undefined }
  })
  const { length } = schedule.events
  expect(runs).toBe(100)
  expect(write.mock.calls.flat().join('').split('\n')).toEqual([
    'simulation: seed 7 failed: It broke',
    'simulation: shrinking the failure takes up to 100 more runs. To skip that, pass `shrink: false`',
    ...[15, 30, 45, 60, 75, 90].map(
      (count) =>
        `simulation: [${count} s] ${count} of up to 100 runs done, ${length} of ${length} events left`,
    ),
    '',
  ])
})
