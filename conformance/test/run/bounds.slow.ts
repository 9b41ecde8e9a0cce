/** Checks that the memory of a run is bounded, and that `--jobs` bounds its processes and changes no finding. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { queryObjects } from 'node:v8'
import { expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { casesToRun } from '../../../test/support/repetitions.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { Recording } from '../../dist/recording/recording.js'
import { findFaultMode } from '../../dist/run/plan.js'
import { crashTest } from '../support/command.ts'
import { recorders } from '../support/find.ts'
import { python } from '../support/python.ts'

const storeUrl = (name: string): string => new URL(`../stores/${name}`, import.meta.url).href

/** strace prints four times the 128 MB that each store below reads. */
const smallHeap = { ...process.env, NODE_OPTIONS: '--max-old-space-size=150', READS: '4000' }

test.each(recorders)('%s keeps nothing of what a store reads', (recorder) => {
  const args = [
    storeUrl('planted-reader.mjs'),
    `--recorder=${recorder}`,
    '--fault=power-loss',
    '--effort=0.02',
  ]
  const { status, output } = crashTest(args, smallHeap)
  expect(status, output).toBe(0)
})

test.each([
  ['plain', 'pass'],
  ['mapping', 'mmap.mmap(file, 0)'],
])('nothing is kept of what a %s program reads', (_, statement) => {
  const program = `import mmap, os
file = os.open("log", os.O_RDWR)
${statement}
for _ in range(4000): os.pread(file, 32768, 0)
for line in (1, 2):
  os.write(file, b"%d\\n" % line); os.fsync(file); print(line, flush=True)`
  const check = 'while read -r n; do grep -aqx $n log || exit; done'
  const args = [
    '--setup',
    'truncate -s 32768 log',
    '--workload',
    `${python} -c '${program}'`,
    '--check',
    check,
  ]
  const { status, output } = crashTest(args, smallHeap)
  expect(status, output).toBe(0)
})

const growthCases = recorders.flatMap((recorder) =>
  (['power-loss', 'io-errors'] as const).map((mode) => ({ recorder, mode })),
)

test.each(casesToRun(growthCases, ({ recorder }) => recorder === 'strace'))(
  '$mode under $recorder keeps a bounded number of recordings at any effort',
  async ({ recorder, mode }) => {
    const target = { kind: 'log', adapterUrl: storeUrl('remedy-log.ts'), recorder } as const
    const counts: number[] = []
    // A mode corrects its plan before each history, or before each group of call sites.
    const [skipped, sampled] = mode === 'power-loss' ? [2, 7] : [0, 5]
    let plans = 0
    for await (const { checksLeft } of findFaultMode(mode).trials(target, 1, 1000)) {
      if (checksLeft === undefined) continue
      if (plans === skipped || plans === sampled) counts.push(queryObjects(Recording, { format: 'count' }))
      if (plans++ === sampled) break
    }
    expect(counts).toHaveLength(2)
    expect(Math.max(...counts)).toBeLessThanOrEqual(20)
  },
)

test('no finding depends on --jobs', () => {
  const env = { ...process.env, BUGS: 'no-sync-after-create no-checksum no-write-loop' }
  const [alone, many] = [1, 8].map((jobs) => {
    const args = [storeUrl('remedy-log.ts'), '--effort=0.1', `--seed=${Math.abs(testSeed)}`, `--jobs=${jobs}`]
    return crashTest(args, env).results.map(({ counts, findings }) => ({
      counts,
      findings: findings.map(({ id, cause, occurrences, replay }) => ({ id, cause, occurrences, replay })),
    }))
  })
  expect(alone?.[0]?.findings).not.toEqual([])
  expect(many).toEqual(alone)
})

test('with --jobs 1, one checker runs at a time', () => {
  const log = join(temporaryDirectory(), 'checkers')
  const workload = 'for n in 1 2 3; do echo $n >> log; sync log; echo $n; done'
  const check = `echo start >> '${log}'; sleep 0.05; echo end >> '${log}'; while read -r n; do grep -aqx $n log || exit; done`
  const { status, output } = crashTest([
    '--setup',
    ': > log',
    '--workload',
    workload,
    '--check',
    check,
    '--jobs=1',
  ])
  expect(status, output).toBe(0)
  expect(readFileSync(log, 'utf8')).toMatch(/^(start\nend\n)+$/)
})
