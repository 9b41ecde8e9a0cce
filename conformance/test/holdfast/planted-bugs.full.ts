/** Checks that the crash tests detect each planted bug within a bounded number of trials. */
import { describe, expect, test } from 'vitest'
import { runWithEdits } from '../../../test/support/mutation.ts'
import { plantedBugs } from './planted-bugs.ts'

const script = 'conformance/test/holdfast/find-violation.mjs'

describe.each(plantedBugs)('$kind on $store', ({ store, kind, bugs }) => {
  test('finds no violation if the edits change nothing', async () => {
    const edits = Object.values(bugs).map(([file, find]) => [file, find, find] as const)
    expect(await runWithEdits(script, [store, kind, '10'], edits)).toBe('no violation')
  })

  test.each(Object.entries(bugs))('%s', async (_, edit) => {
    expect(await runWithEdits(script, [store, kind, '80'], [edit])).toMatch(/^violation: /)
  })
})
