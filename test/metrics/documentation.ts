/** Checks that the operator documentation, alert rules and dashboard of a package match its code. */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { MetricDefinition } from '../../src/metrics/collectors.ts'
import { metricDefinitions } from '../../src/metrics/definitions.ts'

const text = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

export function testTable(page: string, definitions: readonly MetricDefinition[]): void {
  test('the table of metrics matches the definitions', () => {
    const rows = definitions.map(
      ({ name, type, labels, help }) => `| \`${name}\` | ${type} | ${labels.join(', ')} | ${help} |`,
    )
    const found = text(page).match(/^\| `\w+` \| (counter|gauge|histogram) \|.*$/gm)
    expect(found).toStrictEqual(rows)
  })
}

/**
 * @param subject The path of the rules, the dashboard and their tests, without the extensions.
 * @param definitions The metrics that they may use beside those of the stores.
 */
export function testMonitoring(
  subject: string,
  page: string,
  definitions: readonly MetricDefinition[] = [],
): void {
  const rules = text(`${subject}.rules.yml`)
  const dashboard = text(`${subject}.dashboard.json`)
  const alerts = [...rules.matchAll(/^ +- alert: (\w+)$/gm)].map(([, name = '']) => name)

  test(`each alert links to its own section of ${page}`, () => {
    const sections = [...text(page).matchAll(/^#+ (Holdfast\w+)$/gm)].map(([, name]) => name)
    expect(sections).toStrictEqual(alerts)
    const anchors = [...rules.matchAll(/runbook_url: (.+)$/gm)].map(([, name]) => name)
    expect(anchors).toStrictEqual(
      alerts.map((alert) => `${page.slice(page.indexOf('docs/'))}#${alert.toLowerCase()}`),
    )
  })

  test('each alert has a test in which it fires', () => {
    const tests = text(`${subject}.test.yml`)
    expect(alerts.filter((alert) => !tests.includes(`alertname="${alert}"`))).toStrictEqual([])
  })

  test('the rules and the dashboard use only defined metrics', () => {
    const named = [...(rules + dashboard).matchAll(/\bholdfast_(\w+?)(?:_bucket)?\b/g)].map(
      ([, name]) => name,
    )
    expect(named).toContain('last_failure_age_seconds')
    expect(
      named.filter((used) => ![...metricDefinitions, ...definitions].some(({ name }) => name === used)),
    ).toStrictEqual([])
  })
}
