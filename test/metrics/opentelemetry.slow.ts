/** Runs the bridge of docs/metrics.md with OpenTelemetry's SDK, and compares each export with a scrape. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DataPointType, type MetricData } from '@opentelemetry/sdk-metrics'
import { expect, test } from 'vitest'
import { namedSnippet, newProject, run } from '../support/document-examples.ts'
import { scrape } from './scrape.ts'

const program = `import * as sdk from '@opentelemetry/sdk-metrics'
import { openLog } from 'holdfast'
import { failpoints } from 'holdfast/failpoints'
import { observer, producer, registry } from './opentelemetry.ts'

const exporter = new sdk.InMemoryMetricExporter(sdk.AggregationTemporality.CUMULATIVE)
const reader = new sdk.PeriodicExportingMetricReader({ exporter, metricProducers: [producer] })
const provider = new sdk.MeterProvider({ readers: [reader] })
async function report() {
  await provider.forceFlush()
  const exported = exporter.getMetrics().at(-1).scopeMetrics.flatMap(({ metrics }) => metrics)
  console.log(JSON.stringify({ exported, scraped: await registry.metrics() }))
}

await report()
const log = openLog('log', { create: true, name: 'orders', observer })
const append = () => log.write([{ kind: 'append', entries: [Buffer.from('a')] }])
for (let count = 0; count < 3; count++) await append()
failpoints.arm('log.journal.flush', '1*return(EIO)')
await append().catch(() => log.close())
await report()
observer.forget('orders')
await report()
await provider.shutdown()`

/** Returns the samples of `metric` in the text format of Prometheus. */
function toLines(metric: MetricData): string[] {
  const { name } = metric.descriptor
  expect(metric.dataPoints, name).not.toEqual([])
  if (metric.dataPointType === DataPointType.HISTOGRAM)
    return metric.dataPoints.flatMap(({ value: { buckets, sum, count } }) => [
      ...buckets.counts.map((_, at) => {
        const total = buckets.counts.slice(0, at + 1).reduce((total, each) => total + each)
        return `${name}_bucket{le="${buckets.boundaries[at] ?? '+Inf'}"} ${total}`
      }),
      `${name}_sum ${sum}`,
      `${name}_count ${count}`,
    ])
  expect(metric.dataPointType, name).toBe(name.endsWith('_total') ? DataPointType.SUM : DataPointType.GAUGE)
  return metric.dataPoints.map(({ attributes, value }) => {
    const labels = Object.entries(attributes).map(([label, text]) => `${label}="${text}"`)
    return `${name}{${labels.join(',')}} ${value}`
  })
}

/** Replaces the values that change between an export and the scrape after it. */
async function parse(text: string): Promise<Record<string, number>> {
  const metrics = async () => text.replace(/^(\w+_(?:age_seconds|avail_bytes)\{.*\}) \S+$/gm, '$1 0')
  return Object.fromEntries(await scrape({ metrics }))
}

test('the bridge exports what a scrape shows, and drops the series of a forgotten store', async () => {
  const project = newProject()
  writeFileSync(join(project, 'opentelemetry.ts'), namedSnippet('docs/metrics.md', 'opentelemetry.ts'))
  const { status, stdout, stderr } = run(program, project)
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
  const seen = []
  for (const line of stdout.trim().split('\n')) {
    const { exported, scraped }: { exported: MetricData[]; scraped: string } = JSON.parse(line)
    const series = await parse(exported.flatMap(toLines).join('\n'))
    expect(series).toEqual(await parse(scraped))
    const names = [
      'failed{log="orders",store="log"}',
      'commit_duration_seconds_count',
      'failures_total{reason="io"}',
    ]
    seen.push(names.map((name) => series[name]))
  }
  expect(seen).toEqual([
    [undefined, 0, 0],
    [1, 3, 1],
    [undefined, 3, 1],
  ])
})
