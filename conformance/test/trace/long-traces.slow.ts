/** Checks that the cost of following a trace, and of choosing its crashes, grows with its length, not with the square of it. */

import { Session } from 'node:inspector/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { seeded } from '../../src/core/draw.ts'
import { chooseCrashes, drawCrashes } from '../../src/faults/choose-crashes.ts'
import { CoverageSampler } from '../../src/faults/coverage-sampler.ts'
import { recordScript } from '../support/scripted-trace.ts'

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

function usedBytes(): number {
  collectGarbage()
  return process.memoryUsage().heapUsed
}

/** Counts function calls, which show scans, and the memory that the crash points hold, which shows copies. */
async function measure(steps: readonly string[]): Promise<{ calls: number; bytes: number }> {
  const session = new Session()
  session.connect()
  await session.post('Profiler.enable')
  await session.post('Profiler.startPreciseCoverage', { callCount: true })
  const before = usedBytes()
  const { points } = recordScript(steps)
  const sites = new Set(points.map(({ site }) => site))
  const bytes = usedBytes() - before
  const [sampler, draw] = [new CoverageSampler(), seeded(1)]
  drawCrashes(points, sampler, draw).next()
  chooseCrashes(points, { budget: 1, identify: ({ seed }) => `${seed}`, sampler, draw })
  const { result } = await session.post('Profiler.takePreciseCoverage')
  session.disconnect()
  expect(points.length).toBeGreaterThanOrEqual(steps.length)
  expect(sites.size).toBeLessThan(20)
  const functions = result.flatMap((script) => script.functions)
  return { calls: functions.reduce((sum, { ranges }) => sum + (ranges[0]?.count ?? 0), 0), bytes }
}

test.each<[string, (at: number) => string[]]>([
  ['unsynced appends', (at) => [`write f ${100_000 + 2 * at} xy`]],
  ['synced writes all over a large file', (at) => [`write f ${at * 2 ** 17} xy`, 'fdatasync f']],
  ['O_DSYNC writes after an unsynced truncation', (at) => [`synced-write f ${2 * at} xy`]],
  ['unsynced files', (at) => [`create ${at}`, `write ${at} 0 xy`]],
  [
    'files that move to a synced directory',
    (at) => [`create ${at}`, `write ${at} 0 xy`, `fsync ${at}`, `rename ${at} d/${at}`, 'fsync d'],
  ],
])('follows %s in linear time and memory', async (_, stepsAt) => {
  const script = (count: number): string[] => [
    'mkdir d',
    'create f',
    'ftruncate f 100000',
    ...Array.from({ length: count }, (_, at) => stepsAt(at)).flat(),
  ]
  const short = await measure(script(200))
  const long = await measure(script(2000))
  // The worker can release the memory of an earlier test file during one small measurement.
  const shortBytes = Math.max(short.bytes, (await measure(script(200))).bytes)
  // Linear growth gives 10, and a little more for the depth of the trees. Quadratic growth approaches 100.
  expect(long.calls / short.calls).toBeLessThan(20)
  expect(long.bytes / shortBytes).toBeLessThan(25)
})
