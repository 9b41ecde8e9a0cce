/** The basic outcomes for mapped files. `mapped-files.full.ts` has the hard cases and the adapters. */
import { expect, test } from 'vitest'
import { testMappedWorkload } from './mapped-workload.ts'

test('passes a synced write through a mapping, and says what it could not see', () => {
  const { status, output } = testMappedWorkload('m[4096] = 1; m.flush(4096, 1); ack()')
  expect(status, output).toBe(0)
  expect(output).toContain('store/data is written through mmap and was compared only at system calls')
})

test('blames a power failure, not a kill, for the loss of a page that msync left out', () => {
  const { findings } = testMappedWorkload('m[4095] = m[4096] = 1; m.flush(0, 4096); ack()')
  expect(findings.map(({ cause }) => cause)).toEqual(['the workload leaves its write to store/data unsynced'])
})
