import { simulateEngine } from 'holdfast/simulation'
import { expect, test } from 'vitest'
import { engine } from './simulated.ts'

test('the node keeps its promises under crashes, partitions and failed writes', async () => {
  const report = await simulateEngine(engine)
  expect(
    Math.min(report.voteClaims, report.entryClaims, report.snapshotClaims, report.reads),
  ).toBeGreaterThan(0)
})
