/** `planted-bugs.full.ts` repeats this with every wrong estimate, with more logs, and in a key-value store. */
import { test } from 'vitest'
import { canFillDisk, runLarge } from './large-run.ts'
import { largeRuns } from './large-runs.ts'
import { wrongEstimates } from './planted-bugs.ts'
import { logWorkload } from './workloads.ts'

test.skipIf(!canFillDisk)('LMDB loses nothing if it preallocates nothing (needs permission to mount)', () =>
  runLarge({
    ...largeRuns(1)['1,000 logs in one LMDB environment'],
    hasWrongEstimates: true,
    workload: (draw) => ({
      ...logWorkload(draw, { logs: 50, longestLog: 2000, maxOtherLog: 200, canRetire: true }),
      // They test the bound on the size, and take most of the time.
      bursts: () => [],
    }),
    // LMDB itself must meet the full disk.
    states: ['a write in doubt'],
    edits: [wrongEstimates['nothing is preallocated']],
  }),
)
