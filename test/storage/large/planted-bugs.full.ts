import { describe, expect, test } from 'vitest'
import { canFillDisk, runLarge } from './large-run.ts'
import { largeRuns } from './large-runs.ts'
import { wastefulBugs, wrongEstimates, zerosOverPages } from './planted-bugs.ts'
import { keyWorkload, logWorkload } from './workloads.ts'

const { '1,000 logs in one LMDB environment': logs, 'a million keys on LMDB': keys } = largeRuns(1)

test('the large run finds zeros that are written over committed pages', async () => {
  // The estimate is only slightly low, so one pass can miss it. The full run has as many passes as this one.
  const run = runLarge({ ...logs, passes: 2, edits: zerosOverPages, hasWrongEstimates: true })
  // The symptom depends on which pages are hit. MDB_BAD_TXN follows an invalid page in the same transaction.
  await expect(run).rejects.toThrow(/SIG|corrupt|MDB_BAD_TXN|worker hung|lost an ack/i)
})

test.skipIf(!canFillDisk).each(Object.entries(wastefulBugs))(
  'the large run finds that %s (needs permission to mount)',
  (_, [edit, failure]) => expect(runLarge({ ...logs, edits: [edit] })).rejects.toThrow(failure),
)

describe.skipIf(!canFillDisk)('a wrong estimate loses nothing (needs permission to mount)', () => {
  // These make LMDB itself meet the full disk. The others may still be covered by the reserve.
  const statesOf = (bug: string) => (/nothing|values|every page/.test(bug) ? ['a write in doubt'] : [])

  test.each(Object.entries(wrongEstimates))('in logs, if %s', (bug, edit) =>
    runLarge({
      ...logs,
      hasWrongEstimates: true,
      workload: (draw) =>
        logWorkload(draw, { logs: 200, longestLog: 5000, maxOtherLog: 700, canRetire: true }),
      states: statesOf(bug),
      edits: [edit],
    }),
  )

  test.each(['nothing is preallocated', 'values take no space'] as const)(
    'in a key-value store, if %s',
    (bug) =>
      runLarge({
        ...keys,
        hasWrongEstimates: true,
        workload: (draw) => keyWorkload(draw, 100_000),
        states: statesOf(bug),
        edits: [wrongEstimates[bug]],
      }),
  )
})
