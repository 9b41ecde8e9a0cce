// Measures what a Raft save costs the main thread, in this checkout and optionally in another.
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Print } from './publish.ts'
import type { SaveWorkload } from './saves-worker.ts'
import { formatFigure, quantileOf } from './statistics.ts'

type Cost = Record<'microseconds' | 'heapBytes', number>

const rounds = 5
const purged = { store: 'shared', groups: 1000, entries: 10, bytes: 256, turns: 60, purges: true } as const
const single = { groups: 1, bytes: 256, purges: true } as const

const workloads: Record<string, SaveWorkload> = {
  '1,000 groups with purges, 10 × 256 B': purged,
  'The same with `createMetrics`': { ...purged, hasMetrics: true },
  '100 growing groups, 10 × 256 B': { ...purged, groups: 100, turns: 400, purges: false },
  'One log, 1,000 × 256 B': { ...single, store: 'journal', entries: 1000, turns: 600 },
  'One log with CBOR, 4 × 256 KiB': {
    ...single,
    store: 'journal',
    entries: 4,
    bytes: 2 ** 18,
    turns: 300,
    hasCodec: true,
  },
  'One log on LMDB, 100 × 256 B': { ...single, store: 'LMDB', entries: 100, turns: 600 },
}

function measure(checkout: string, directory: string, workload: SaveWorkload): Cost {
  const args = [join(import.meta.dirname, 'saves-worker.js'), checkout, directory, JSON.stringify(workload)]
  const cost = JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8' }))
  rmSync(directory, { recursive: true })
  return cost
}

/** @param baseline Another checkout, which has been built. */
export function benchSaves(root: string, print: Print, baseline: string | undefined) {
  const checkouts = baseline === undefined ? [resolve()] : [resolve(), resolve(baseline)]
  const headings = ['Each save', 'µs of the main thread', 'Heap bytes']
  if (baseline !== undefined) headings.push('Baseline: µs', 'Baseline: heap bytes', 'Ratio of the times')
  print(`| ${headings.join(' | ')} |\n|${' --- |'.repeat(headings.length)}`)
  for (const [label, workload] of Object.entries(workloads)) {
    const costs = checkouts.map((): Cost[] => [])
    for (let round = 0; round < rounds; round++)
      for (const [at, checkout] of checkouts.entries())
        costs[at]?.push(measure(checkout, join(root, 'saves'), workload))
    const figures = costs.flatMap((each) =>
      (['microseconds', 'heapBytes'] as const).map((field) =>
        quantileOf(
          each.map((cost) => cost[field]),
          0.5,
        ),
      ),
    )
    const [ours = 0, , theirs] = figures
    if (theirs !== undefined) figures.push(ours / theirs)
    print(`| ${label} | ${figures.map((figure) => formatFigure(figure)).join(' | ')} |`)
  }
  print(
    `\nEach figure is the median of ${rounds} processes, which measure as many saves as they first use to warm up.`,
  )
}
