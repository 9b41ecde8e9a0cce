import { simulateEngine } from 'holdfast/simulation'
import { expect, test } from 'vitest'
import { simulatedNode } from './simulated.ts'

test('the node keeps its promises under crashes, partitions and failed writes', async () => {
  const report = await simulateEngine(simulatedNode(3))
  expect(
    Math.min(report.voteClaims, report.entryClaims, report.snapshotClaims, report.reads),
  ).toBeGreaterThan(0)
})
