// Measures whether removing logs from an LMDB environment slows the others. Their pages are interleaved, so the
// removed ones leave a free list that is as long and as scattered as it can be.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import type { LogStore } from 'holdfast'
import { LmdbEnvironment, openLmdbLogIn, removeLmdbLog } from 'holdfast/lmdb'
import type { Print } from './publish.ts'
import { formatFigure, quantileOf } from './statistics.ts'

const groups = 100
/** Each log gets 4 MiB, a few pages at a time. */
const fill = { rounds: 512, entries: Array(8).fill(Buffer.alloc(1000, 1)) }
const shapes = {
  '10 × 256 B': Array(10).fill(Buffer.alloc(256, 1)),
  '1 × 256 KiB': [Buffer.alloc(256 * 1024, 1)],
}
const saves = 200

/** Returns a cell for each shape, and the size of the file afterwards. */
async function measure(environment: LmdbEnvironment, log: LogStore): Promise<string[]> {
  const cells: string[] = []
  for (const entries of Object.values(shapes)) {
    const times: number[] = []
    while (times.length < saves) {
      const startedAt = performance.now()
      await log.write([{ kind: 'append', entries }])
      times.push(1000 * (performance.now() - startedAt))
    }
    const mean = times.reduce((sum, time) => sum + time) / saves
    cells.push(`${formatFigure(mean)} (${formatFigure(quantileOf(times, 0.99))})`)
  }
  return [...cells, formatFigure(environment.stats().sizeBytes / 2 ** 20)]
}

export async function benchRemovals(root: string, print: Print) {
  const printRow = (cells: string[]) => print(`| ${cells.join(' | ')} |`)
  const headings = ['Mean µs per save (p99)', ...Object.keys(shapes), 'File MiB']
  printRow(headings)
  printRow(headings.map(() => '---'))
  const directory = join(root, 'removals')
  let environment = LmdbEnvironment.open(directory, { create: true })
  const logs = Array.from({ length: groups }, (_, at) =>
    openLmdbLogIn(environment, `${at}`, { create: true }),
  )
  for (let round = 0; round < fill.rounds; round++)
    await Promise.all(logs.map((log) => log.write([{ kind: 'append', entries: fill.entries }])))
  const first = logs[0] as LogStore
  printRow([`${groups} logs`, ...(await measure(environment, first))])
  for (let at = 1; at < groups; at += 2) {
    logs[at]?.close()
    removeLmdbLog(environment, `${at}`)
  }
  printRow(['After removing every second log', ...(await measure(environment, first))])
  for (const log of logs) log.close()
  environment.close()
  environment = LmdbEnvironment.open(directory)
  const reopened = openLmdbLogIn(environment, '0')
  printRow(['After a restart', ...(await measure(environment, reopened))])
  printRow(['Later', ...(await measure(environment, reopened))])
  reopened.close()
  environment.close()
  rmSync(directory, { recursive: true })
  print(`\nEach figure is from ${saves} saves to one log.`)
}
