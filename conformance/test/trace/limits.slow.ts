/** Checks that every run ends, whatever the store does, and that a history beyond the limits is no pass. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { statesAfterFailedWrites } from '../../src/core/failed-writes.ts'
import { TooLargeError } from '../../src/core/incomplete-error.ts'
import { escapeText } from '../../src/trace/traced-call.ts'
import { adapterSubject } from '../support/adapter-subject.ts'
import { crashTest } from '../support/command.ts'
import { recorders } from '../support/find.ts'
import { python } from '../support/python.ts'
import { recordScript } from '../support/scripted-trace.ts'

const lifecycle = (feature: string, mode: string, ...args: string[]) =>
  crashTest([
    new URL(`../stores/planted-lifecycle.mjs?with=${feature}`, import.meta.url).href,
    '--fault',
    mode,
    ...args,
  ])

const farFile = 'at store/db.far, which has 4,398,046,511,105 bytes'

test.each([
  ['sparse-after-error', 'io-errors', /with the fault: fsync store\S* fails with EIO$/, 'faults'],
  ['sparse-after-crash', 'power-loss', /with the fault: (kill|power failure) after /, 'crash states'],
])('names the huge file and the fault, and tests the other histories: %s', (feature, mode, fault, work) => {
  const { status, results } = lifecycle(feature, mode, '--effort', '0.01')
  expect([status, results]).toMatchObject([3, [{ reason: expect.stringContaining(farFile) }]])
  expect(results[0]?.reason).toMatch(fault)
  expect(results[0]?.counts[work]).toBeGreaterThan(1)
})

test.each(recorders)(
  'reports a blocking retry as a hang, although it makes system calls (%s)',
  (recorder) => {
    const { findings } = lifecycle(
      'endless-retry',
      'io-errors',
      '--recorder',
      recorder,
      '--timeout=1',
      '--bail',
    )
    expect(findings[0]?.violation.failure).toBe('hang')
  },
)

test.each([
  ['writes far into a file', 'os.pwrite(file, b"x", size - 1)', 'bytes to read'],
  [
    'maps such a file',
    'map = mmap.mmap(file, 1, offset=size - 4096); map[0] = 1; map.flush(); os.ftruncate(file, 1)',
    'bytes to read',
  ],
  ['punches a huge hole', 'os.system(f"fallocate -p -l {size} data")', 'bytes written'],
])('does not pass a program that %s', (_, code, limit) => {
  const script = join(temporaryDirectory(), 'workload.py')
  const start = 'import mmap, os; size = 2 ** 42; file = os.open("data", os.O_RDWR | os.O_CREAT)'
  writeFileSync(script, [start, 'os.ftruncate(file, size)', code, 'print("stored")'].join('\n'))
  const { status, results } = crashTest(['--workload', `${python} '${script}'`, '--check', 'test -s data'])
  expect([status, results[0]?.reason]).toEqual([3, expect.stringContaining(limit)])
  expect(results[0]?.reason).toContain('at store/data, which has 4,398,046,511,104 bytes')
})

test('ends a recording whose calls do not', () => {
  const recorder = recordScript([])
  const call = { thread: 1, name: 'read', args: [`3<${escapeText('/data/f')}>`], result: '0' }
  for (let count = 0; count < 500_000; count++) recorder.apply(call)
  expect(() => recorder.apply(call)).toThrow('the limit of 500,000 system calls, at f')
})

test('gives up on the outcomes of a few failed writes if each outcome is large', () => {
  // As large as the state of a long history with 50,000 keys.
  const before = [['large', 'x'.repeat(1_000_000)]]
  const failures = Array.from({ length: 12 }, (_, at) => ({
    at,
    call: { kind: 'set', values: { [`k${at}`]: 'new' } },
    before,
    outcome: 'unknown' as const,
    durableParts: [],
  }))
  const list = (count: number) =>
    statesAfterFailedWrites(adapterSubject('key-value'), [before], failures.slice(0, count))
  expect(list(4)).toHaveLength(16)
  expect(() => list(12)).toThrow(TooLargeError)
})
