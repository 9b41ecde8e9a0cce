/** Measures how reliably a default run finds a bug that needs a second compaction. */
import { expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import type { CompactingBug } from '../stores/remedy-compacting.ts'
import { crashTest } from '../support/command.ts'

const adapter = new URL('../stores/remedy-compacting.ts', import.meta.url).href

test.each<CompactingBug[]>([[], ['as-log'], ['compacts-rarely'], ['as-log', 'compacts-rarely']])(
  'finds a stale file on nine of ten seeds: %s %s',
  (...switches) => {
    const env = { ...process.env, BUGS: ['appends-to-stale-file', ...switches].join(' ') }
    const seeds = Array.from({ length: 10 }, (_, at) => Math.abs(testSeed) + at)
    const missed = seeds.filter(
      (seed) => crashTest([adapter, '--fault=power-loss', '--bail', `--seed=${seed}`], env).status !== 1,
    )
    expect(missed.length, `The seeds ${missed} missed it`).toBeLessThanOrEqual(1)
  },
)
