/** Checks the histories that repeat a compaction after a crash within it. */
import { expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { remedies } from '../../src/diagnosis/remedies.ts'
import type { CompactingBug } from '../stores/remedy-compacting.ts'
import { crashTest } from '../support/command.ts'

const adapter = new URL('../stores/remedy-compacting.ts', import.meta.url).href

const run = (bugs: readonly CompactingBug[], ...args: string[]) =>
  crashTest([adapter, '--fault=power-loss', '--bail', ...args], { ...process.env, BUGS: bugs.join(' ') })

test.each<CompactingBug>(['as-log', 'in-background'])(
  'names the stale file of a store with the switch %s, and its token repeats the finding',
  (variant) => {
    const bugs = ['appends-to-stale-file', variant] as const
    // One seed in ten may miss the bug. `rare-steps.full.ts` measures that.
    let seed = Math.abs(testSeed)
    let found = run(bugs, `--seed=${seed}`)
    for (let retries = 0; retries < 2 && found.status === 0; retries++) found = run(bugs, `--seed=${++seed}`)
    const [finding] = found.findings
    expect(finding, found.output).toMatchObject({
      remedy: remedies['stale file'],
      remark:
        'The store wrote into store/copy, which it had left before the crash, and then renamed it to store/data',
    })
    const replayed = run(bugs, `--replay=${finding?.replay.split(' ').at(-1)}`)
    expect(replayed.findings.map(({ id, remark }) => [id, remark])).toEqual([[finding?.id, finding?.remark]])
  },
)

test('a correct store passes, although it repeats its step', () => {
  const { status, results, output } = run([], '--effort=0.6', '--seed=1')
  expect(status, output).toBe(0)
  expect(results[0]?.counts['steps repeated after a crash']).toBeGreaterThan(0)
})

test.each([100, 2000])(
  'a store that renames its full segment of %i bytes is not told to empty it',
  (bytes) => {
    const store = new URL(`../stores/planted-active.mjs?bytes=${bytes}`, import.meta.url).href
    const { findings, output } = crashTest([store, '--fault=power-loss', '--effort=0.1'])
    expect(findings, output).not.toEqual([])
    expect(
      findings.map(({ remedy }) => remedy),
      output,
    ).not.toContain(remedies['stale file'])
  },
)
