/** Evaluates the dashboard's queries with promtool, on series that have one sample per minute. */

import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { queriesOf } from '../../../test/metrics/dashboard.ts'
import { read } from '../../../test/support/document-examples.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { panels, queryOf } from './dashboard.ts'

/** Values in promtool's notation, by series. */
type Series = Readonly<Record<string, string>>

/** Checks the sum of each query's result at `minute`. `undefined` stands for "No data". */
function expectSums(
  series: Series,
  minute: number,
  sums: readonly (readonly [string, number | undefined])[],
) {
  const path = join(temporaryDirectory(), 'test.yml')
  const unitTest = {
    interval: '1m',
    input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
    promql_expr_test: sums.map(([query, value]) => ({
      expr: `sum(${query})`,
      eval_time: `${minute}m`,
      exp_samples: value === undefined ? [] : [{ labels: '{}', value }],
    })),
  }
  writeFileSync(path, JSON.stringify({ tests: [unitTest] }))
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', path], { encoding: 'utf8' })
  expect(status, stdout + stderr).toBe(0)
}

const target = (id: number) => `job="shop", instance="host-${id}"`
const store = (id: number) => `${target(id)}, log="cluster-${id}"`

/** Returns the series of a member that followed member 1 until minute 5, and is in `state` from then on. */
function member(
  id: number,
  state: 'leads' | 'follows' | 'behind' | 'alone' | 'leads-alone' | 'stalled' | 'failed' | 'dead',
): Series {
  const values = (before: number, after: number) => `${before}x4 ${state === 'dead' ? 'stale' : `${after}x9`}`
  const follows = state === 'follows' || state === 'behind'
  const hasQuorum = state === 'leads' || follows
  const leads = state === 'leads' || state === 'leads-alone'
  return {
    [`up{${target(id)}}`]: state === 'dead' ? '1x4 0x9' : '1x14',
    [`holdfast_start_time_seconds{${target(id)}}`]: values(1, 1),
    [`holdfast_failed{${store(id)}, store="log"}`]: values(0, Number(state === 'failed')),
    [`holdfast_failed{${store(id)}, store="member"}`]: values(0, Number(state === 'failed')),
    [`holdfast_member_ready{${store(id)}}`]: values(1, Number(hasQuorum && state !== 'behind')),
    [`holdfast_member_stalled{${store(id)}}`]: values(0, Number(state === 'stalled')),
    [`holdfast_member_voters{${store(id)}}`]: values(3, 3),
    [`holdfast_member_has_quorum{${store(id)}}`]: values(1, Number(hasQuorum)),
    [`holdfast_member_leader{${store(id)}}`]: values(1, leads ? id : Number(follows) * 2),
    [`holdfast_member_role{${store(id)}, role="${leads ? 'leader' : 'follower'}"}`]: values(1, 1),
  }
}

const firstRow = ['Members up', 'Leader', 'Quorum', 'Failing operations', 'Processes down', 'Failing stores']

test('the first rows summarize health, and no summary shows an old value', () => {
  expect(
    panels
      .filter(({ gridPos }) => gridPos.y === 0)
      .map(({ title }) => title)
      .sort(),
  ).toEqual([...firstRow, 'Stalled stores', 'Corrupt stores', 'Free space'].sort())
  const summaries = panels.filter(({ type }) => type === 'stat').flatMap(({ targets = [] }) => targets)
  expect(summaries.filter(({ instant }) => !instant)).toEqual([])
})

describe.skipIf(spawnSync('promtool', ['--version']).status !== 0)('with promtool', () => {
  test.each([
    { states: ['follows', 'leads', 'follows'], row: [3, 2, 1, 0, 0, 0] },
    { states: ['behind', 'leads', 'follows'], row: [2, 2, 1, 0, 0, 0] },
    { states: ['failed', 'leads', 'follows'], row: [2, 2, 1, 0, 0, 1] },
    { states: ['dead', 'leads', 'follows'], row: [2, 2, 1, 0, 1, 1] },
    { states: ['dead', 'failed', 'alone'], row: [1, 0, 0, 0, 1, 2] },
    { states: ['leads-alone', 'dead', 'dead'], row: [1, 0, 0, 0, 2, 2] },
    { states: ['leads-alone', 'stalled', 'stalled'], row: [1, 0, 0, 0, 0, 0] },
    { states: ['failed', 'failed', 'failed'], row: [0, 0, 0, 0, 0, 3] },
    { states: ['dead', 'dead', 'dead'], row: [0, 0, 0, undefined, 3, 3] },
  ] as const)('the first row of $states is $row', ({ states, row }) => {
    const unrelated = { 'up{job="other", instance="host-9"}': '0x14' }
    const series = Object.assign(unrelated, ...states.map((state, at) => member(at + 1, state)))
    expectSums(
      series,
      6,
      firstRow.map((title, at) => [queryOf(title), row[at]]),
    )
  })

  test('the first row has no data if Holdfast was never scraped', () => {
    expectSums(
      { [`up{${target(1)}}`]: '0x9' },
      6,
      firstRow.map((title) => [queryOf(title), undefined]),
    )
  })

  const failure = `{${store(1)}, op="append", reason="io"}`
  test.each([
    ['the first failure', '_x70 1', '_x70 5', 1, 1],
    ['further failures', '1x69 3', '0+60x69 5', 2, 1],
    ['a failure that repeats after a restart', '1x69 1', '0+60x69 5', 1, 1],
    ['no old failure', '1x70', '0+60x70', 0, 0],
  ])('shows %s of a store that stays open', (_name, counts, ages, lastMinute, failing) => {
    const series = {
      [`holdfast_start_time_seconds{${target(1)}}`]: '1x70',
      [`holdfast_failed{${store(1)}, store="log"}`]: '0x70',
      [`holdfast_log_failures_total${failure}`]: counts,
      [`holdfast_last_failure_age_seconds${failure}`]: ages,
    }
    expectSums(series, 70, [
      [queryOf('Failing stores'), failing],
      [queryOf('Failures'), lastMinute],
      [queryOf('Failing operations'), failing],
    ])
  })

  test.each([
    ['failed', '_x5 0+60x9'],
    ['dead', '_x4 5 stale'],
  ] as const)('keeps showing why a store is %s', (state, ages) => {
    const series = { ...member(1, state), [`holdfast_last_failure_age_seconds${failure}`]: ages }
    expectSums(series, 14, [[queryOf('Failing operations'), 1]])
  })

  test('every query returns data from the documented series', () => {
    const series: Record<string, string> = { [`up{${target(1)}}`]: '1x9' }
    const table = (read('docs/appendix/metrics.md') + read('cluster/docs/metrics.md')).matchAll(
      /^\| `(\w+)` \| (counter|gauge|histogram) \|(.*?)\|/gm,
    )
    for (const [, name, type, names = ''] of table) {
      const labels = [target(1), ...(names.match(/\w+/g) ?? []).map((label) => `${label}="a"`)].join(', ')
      if (type !== 'histogram') series[`holdfast_${name}{${labels}}`] = '1+1x9'
      else for (const le of ['1', '+Inf']) series[`holdfast_${name}_bucket{${labels}, le="${le}"}`] = '1+1x9'
    }
    expectSums(
      series,
      5,
      panels.flatMap(queriesOf).map((query) => [`group(${query})`, 1]),
    )
  })
})
