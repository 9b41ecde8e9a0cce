/** That the pages and files for operators agree with the code. */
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

test('the table in docs/metrics.md is that of the definitions', () => {
  const rows = metricDefinitions.map(
    ({ name, type, labels, help }) => `| \`${name}\` | ${type} | ${labels.join(', ')} | ${help} |`,
  )
  const found = text('docs/metrics.md').match(/^\| `\w+` \| (counter|gauge|histogram) \|.*$/gm)
  expect(found).toStrictEqual(rows)
})

test('every reason is in the tables for the engine and for the operator', () => {
  for (const page of ['docs/embed.md', 'docs/operate.md']) {
    const found = [...text(page).matchAll(/^\| `(\w+)` \|/gm)].map(([, reason]) => reason)
    expect([page, ...found]).toStrictEqual([page, ...failureReasons])
  }
})

test('docs/operate.md has a section for each alert, and the alert its address', () => {
  const sections = [...text('docs/operate.md').matchAll(/^### (Holdfast\w+)$/gm)].map(([, name]) => name)
  expect(sections).toStrictEqual(alerts)
  const addresses = [...rules.matchAll(/runbook_url: docs\/operate.md#(\w+)$/gm)].map(([, name]) => name)
  expect(addresses).toStrictEqual(alerts.map((alert) => alert.toLowerCase()))
})

test('each alert is tested firing', () => {
  const tests = text('monitoring/holdfast.test.yml')
  expect(alerts.filter((alert) => !tests.includes(`alertname="${alert}"`))).toStrictEqual([])
})

test('rules and dashboard name metrics that there are, and every metric is in one of them', () => {
  const named = [...(rules + dashboard).matchAll(/\bholdfast_(\w+?)(?:_bucket)?\b/g)].map(([, name]) => name)
  expect([...new Set(named)].sort()).toStrictEqual(metricDefinitions.map(({ name }) => name).sort())
})
