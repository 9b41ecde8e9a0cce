// Measures a metrics scrape with 100 and 1,000 open logs. Prints the series count, the longest event loop
// stall and the total duration, for the first (cold) scrape and as the median of 21.
// Usage: npm run build && node scripts/bench-scrape.mjs
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { Registry } from 'prom-client'
import { LmdbEnvironment } from '../dist/src/lmdb/index.js'
import { openLmdbLogIn } from '../dist/src/log/lmdb-log/index.js'
import { createMetrics } from '../dist/src/metrics/index.js'

const scrapes = 21

async function measure(count) {
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-scrape-'))
  const registry = new Registry()
  const observer = createMetrics({ registry })
  const environment = LmdbEnvironment.open(directory, { create: true })
  const logs = Array.from({ length: count }, (_, log) =>
    openLmdbLogIn(environment, `log-${log}`, { create: true, observer }),
  )
  const times = []
  let text = ''
  for (let scrape = 0; scrape < scrapes; scrape++) {
    const startedAt = performance.now()
    const scraping = registry.metrics().then((all) => {
      text = all
      return true
    })
    let blocked = 0
    for (let isDone = false, tickAt = startedAt; !isDone; tickAt = performance.now()) {
      isDone = await Promise.race([scraping, setImmediate(false)])
      blocked = Math.max(blocked, performance.now() - tickAt)
    }
    times.push({ blocked, total: performance.now() - startedAt })
  }
  for (const log of logs) log.close()
  environment.close()
  rmSync(directory, { recursive: true })
  const series = text.split('\n').filter((line) => line.includes('log="')).length
  const firstAndMedian = (name) => {
    const all = times.map((time) => time[name])
    const median = all.toSorted((left, right) => left - right)[scrapes >> 1]
    return { first: all[0].toFixed(1), median: median.toFixed(1) }
  }
  return { logs: count, series, blockedMs: firstAndMedian('blocked'), totalMs: firstAndMedian('total') }
}

const [count] = process.argv.slice(2)
if (count === undefined) {
  process.stdout.write(`Node ${process.version}, ${cpus().length} x ${cpus()[0].model}\n`)
  for (const logs of ['100', '1000'])
    execFileSync(process.execPath, [import.meta.filename, logs], { stdio: 'inherit' })
} else process.stdout.write(`${JSON.stringify(await measure(Number(count)))}\n`)
