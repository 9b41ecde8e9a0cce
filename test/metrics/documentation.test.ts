/** Checks that the operator documentation, alert rules and dashboard match the code. */
import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { failureReasons } from '../../src/base/index.ts'
import { metricDefinitions } from '../../src/metrics/definitions.ts'
import { packageVersion } from '../../src/metrics/version.ts'

const text = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

test('packageVersion is the version in package.json', () => {
  expect(packageVersion).toBe(JSON.parse(text('package.json')).version)
})

test('the tables of metrics match the definitions', () => {
  const rows = metricDefinitions.map(
    ({ name, type, labels, help }) => `| \`${name}\` | ${type} | ${labels.join(', ')} | ${help} |`,
  )
  const found = (text('docs/appendix/metrics.md') + text('docs/cluster/metrics.md')).match(
    /^\| `\w+` \| (counter|gauge|histogram) \|.*$/gm,
  )
  expect(found).toStrictEqual(rows)
})

test('docs/errors.md lists every failure reason', () => {
  const [, section = ''] = /^## Reasons$(.*?)^## /ms.exec(text('docs/errors.md')) ?? []
  expect([...section.matchAll(/^\| `([a-z_]+)` \|/gm)].map(([, reason]) => reason)).toStrictEqual([
    ...failureReasons,
  ])
})

describe.each([
  ['storage', 'docs/metrics.md'],
  ['cluster', 'docs/cluster/alerts.md'],
])('%s monitoring', (subject, page) => {
  const rules = text(`monitoring/${subject}.rules.yml`)
  const dashboard = text(`monitoring/${subject}.dashboard.json`)
  const alerts = [...rules.matchAll(/^ +- alert: (\w+)$/gm)].map(([, name = '']) => name)

  test(`each alert links to its own section of ${page}`, () => {
    const sections = [...text(page).matchAll(/^#+ (Holdfast\w+)$/gm)].map(([, name]) => name)
    expect(sections).toStrictEqual(alerts)
    const anchors = [...rules.matchAll(/runbook_url: (.+)$/gm)].map(([, name]) => name)
    expect(anchors).toStrictEqual(alerts.map((alert) => `${page}#${alert.toLowerCase()}`))
  })

  test('each alert has a test in which it fires', () => {
    const tests = text(`monitoring/${subject}.test.yml`)
    expect(alerts.filter((alert) => !tests.includes(`alertname="${alert}"`))).toStrictEqual([])
  })

  test('the rules and the dashboard use only defined metrics', () => {
    const named = [...(rules + dashboard).matchAll(/\bholdfast_(\w+?)(?:_bucket)?\b/g)].map(
      ([, name]) => name,
    )
    expect(named).toContain('last_failure_age_seconds')
    expect(named.filter((used) => !metricDefinitions.some(({ name }) => name === used))).toStrictEqual([])
  })
})
