// Measures what a Raft save costs the main thread, in this checkout and optionally in another.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import type { Print } from './publish.ts'
import type { SaveWorkload } from './saves-worker.ts'
import { formatFigure, quantileOf } from './statistics.ts'

type Cost = Record<'microseconds' | 'heapBytes', number>

const warmUpRounds = 4
const rounds = 21
const purged = { store: 'shared', groups: 1000, entries: 10, bytes: 256, turns: 20, purges: true } as const
const single = { groups: 1, bytes: 256, purges: true } as const

const workloads: Record<string, SaveWorkload> = {
  '1,000 groups with purges, 10 × 256 B': purged,
  'The same with `createMetrics`': { ...purged, hasMetrics: true },
  '100 growing groups, 10 × 256 B': { ...purged, groups: 100, turns: 100, purges: false },
  'One log, 1,000 × 256 B': { ...single, store: 'journal', entries: 1000, turns: 200 },
  'One log with CBOR, 4 × 256 KiB': {
    ...single,
    store: 'journal',
    entries: 4,
    bytes: 2 ** 18,
    turns: 50,
    hasCodec: true,
  },
  'One log on LMDB, 100 × 256 B': { ...single, store: 'LMDB', entries: 100, turns: 200 },
}

function startWorker(checkout: string, directory: string, workload: SaveWorkload) {
  const args = [join(import.meta.dirname, 'saves-worker.js'), checkout, directory, JSON.stringify(workload)]
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  return {
    child,
    directory,
    replies: createInterface({ input: child.stdout })[Symbol.asyncIterator](),
    costs: [] as Cost[],
  }
}

/** Returns the cost in each round, for each checkout. They take turns, so that a change in the machine's speed affects both. */
async function measure(
  checkouts: readonly string[],
  root: string,
  workload: SaveWorkload,
): Promise<Cost[][]> {
  const workers = checkouts.map((checkout, at) => startWorker(checkout, join(root, `saves-${at}`), workload))
  for (let round = -warmUpRounds; round < rounds; round++)
    for (const { child, replies, costs } of round % 2 === 0 ? workers : workers.toReversed()) {
      child.stdin.write('\n')
      const { value, done } = await replies.next()
      if (done) throw new Error('A worker of the benchmark has exited early')
      if (round >= 0) costs.push(JSON.parse(value))
    }
  for (const { child, directory } of workers) {
    child.kill()
    await once(child, 'exit')
    rmSync(directory, { recursive: true })
  }
  return workers.map(({ costs }) => costs)
}

/** @param baseline Another checkout, which has been built. */
export async function benchSaves(root: string, print: Print, baseline: string | undefined) {
  const checkouts = baseline === undefined ? [resolve()] : [resolve(), resolve(baseline)]
  const headings = ['Each save', 'µs of the main thread', 'Heap bytes']
  if (baseline !== undefined) headings.push('Baseline: µs', 'Baseline: heap bytes', 'Ratio of the times')
  print(`| ${headings.join(' | ')} |\n|${' --- |'.repeat(headings.length)}`)
  for (const [label, workload] of Object.entries(workloads)) {
    const costs = await measure(checkouts, root, workload)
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
  print(`\nEach figure is the median of ${rounds} rounds, after ${warmUpRounds} to warm up.`)
}
