/** Checks that the operator documentation, alert rules and dashboard match the code. */

import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { failureReasons } from '../../src/base/index.ts'
import { metricDefinitions } from '../../src/metrics/definitions.ts'
import { packageVersion } from '../../src/metrics/version.ts'
import { testMonitoring, testTable } from './documentation.ts'

const text = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

test('packageVersion is the version in package.json', () => {
  expect(packageVersion).toBe(JSON.parse(text('package.json')).version)
})

test('docs/errors.md lists every failure reason', () => {
  const [, section = ''] = /^## Reasons$(.*?)^## /ms.exec(text('docs/errors.md')) ?? []
  expect([...section.matchAll(/^\| `([a-z_]+)` \|/gm)].map(([, reason]) => reason)).toStrictEqual([
    ...failureReasons,
  ])
})

test('the query for recent failures in docs/metrics.md is the one that promtool tests', () => {
  const [query] = /^increase\(holdfast_failures_total.*$/m.exec(text('docs/metrics.md')) ?? []
  expect(text('monitoring/storage.test.yml')).toContain(`(${query})\n`)
})

testTable('docs/appendix/metrics.md', metricDefinitions)
testMonitoring('monitoring/storage', 'docs/metrics.md')
