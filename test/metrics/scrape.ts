/** Scrapes a registry and parses the result. */
import type { Registry } from 'prom-client'

type Scraped = Pick<Registry, 'metrics'>

/** Returns every value, keyed by `name{label="value",...}` with sorted labels and no `holdfast_` prefix. */
export async function scrape(registry: Scraped): Promise<ReadonlyMap<string, number>> {
  const series = new Map<string, number>()
  for (const line of (await registry.metrics()).split('\n')) {
    const match = /^(?:holdfast_)?(\w+)(?:\{(.*)\})? (\S+)$/.exec(line)
    if (match === null) continue
    const [, name = '', labels = '', value] = match
    const sorted = labels === '' ? '' : `{${labels.split(',').sort().join(',')}}`
    // The format escapes backslashes, as in the paths of Windows.
    series.set(name + sorted.replaceAll('\\\\', '\\'), Number(value))
  }
  return series
}

/** Returns the value of one series, or `undefined` if it is absent. */
export async function valueIn(registry: Scraped, series: string): Promise<number | undefined> {
  return (await scrape(registry)).get(series)
}

/** Returns the series whose name or labels contain `text`. */
export async function seriesWith(registry: Scraped, text: string): Promise<string[]> {
  return [...(await scrape(registry)).keys()].filter((name) => name.includes(text))
}

/** Returns the failure counters, sorted, as `count op reason`. */
export async function failuresIn(registry: Scraped): Promise<string[]> {
  const found = [...(await scrape(registry))].flatMap(([name, count]) => {
    const [, op, reason] = /^log_failures_total\{log="[^"]+",op="(\w+)",reason="(\w+)"/.exec(name) ?? []
    return op === undefined ? [] : [`${count} ${op} ${reason}`]
  })
  return found.sort()
}
