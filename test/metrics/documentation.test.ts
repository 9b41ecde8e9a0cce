/** Checks that the operator documentation, alert rules and dashboard match the code. */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { failureReasons } from '../../src/base/index.ts'
import { metricDefinitions } from '../../src/metrics/definitions.ts'
import { packageVersion } from '../../src/metrics/version.ts'

const text = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')
const rules = text('monitoring/holdfast.rules.yml')
const dashboard = text('monitoring/dashboard.json')
const alerts = [...rules.matchAll(/^ +- alert: (\w+)$/gm)].map(([, name = '']) => name)

test('packageVersion is the version in package.json', () => {
  expect(packageVersion).toBe(JSON.parse(text('package.json')).version)
})

test('the table in docs/reference/metrics.md matches the definitions', () => {
  const rows = metricDefinitions.map(
    ({ name, type, labels, help }) => `| \`${name}\` | ${type} | ${labels.join(', ')} | ${help} |`,
  )
  const found = text('docs/reference/metrics.md').match(/^\| `\w+` \| (counter|gauge|histogram) \|.*$/gm)
  expect(found).toStrictEqual(rows)
})

test('docs/reference/holdfast.md lists every failure reason', () => {
  const [, section = ''] = /^## Reasons$(.*?)^## /ms.exec(text('docs/reference/holdfast.md')) ?? []
  expect([...section.matchAll(/^\| `([a-z_]+)` \|/gm)].map(([, reason]) => reason)).toStrictEqual([
    ...failureReasons,
  ])
})

test('each alert links to its own section of docs/operate.md', () => {
  const sections = [...text('docs/operate.md').matchAll(/^### (Holdfast\w+)$/gm)].map(([, name]) => name)
  expect(sections).toStrictEqual(alerts)
  const anchors = [...rules.matchAll(/runbook_url: docs\/operate.md#(\w+)$/gm)].map(([, name]) => name)
  expect(anchors).toStrictEqual(alerts.map((alert) => alert.toLowerCase()))
})

test('each alert has a test in which it fires', () => {
  const tests = text('monitoring/holdfast.test.yml')
  expect(alerts.filter((alert) => !tests.includes(`alertname="${alert}"`))).toStrictEqual([])
})

test('the rules and the dashboard use only defined metrics', () => {
  const named = [...(rules + dashboard).matchAll(/\bholdfast_(\w+?)(?:_bucket)?\b/g)].map(([, name]) => name)
  expect(named).toContain('failures_total')
  expect(named.filter((used) => !metricDefinitions.some(({ name }) => name === used))).toStrictEqual([])
})
