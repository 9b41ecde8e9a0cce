// Measures the CPU time and the size of one Prometheus scrape of a node with many groups.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { SharedJournal } from 'holdfast'
import { createMetrics } from 'holdfast/metrics'
import { RaftStorage } from 'holdfast/raft'
import { Registry } from 'prom-client'
import type { Print } from './publish.ts'
import { formatFigure, quantileOf } from './statistics.ts'

const scrapes = 15

async function measure(directory: string, groupCount: number, perLog: boolean): Promise<string> {
  const registry = new Registry()
  const journal = SharedJournal.open(directory, {
    create: true,
    observer: createMetrics({ registry, perLog }),
  })
  const groups = Array.from({ length: groupCount }, (_, at) =>
    RaftStorage.openShared(journal, `group-${at}`, { create: true }),
  )
  const cpuMs: number[] = []
  let bytes = 0
  for (let index = 1; index <= scrapes; index++) {
    const entries = [{ index, term: 1, kind: 'command', data: Buffer.alloc(256) }] as const
    const hardState = { currentTerm: 1, votedFor: 1, commit: index }
    await Promise.all(groups.map((group) => group.save({ hardState, entries })))
    const before = process.cpuUsage()
    bytes = Buffer.byteLength(await registry.metrics())
    const { user, system } = process.cpuUsage(before)
    cpuMs.push((user + system) / 1000)
  }
  journal.close()
  rmSync(directory, { recursive: true })
  return `${formatFigure(quantileOf(cpuMs, 0.5))} | ${formatFigure(bytes / 1024)}`
}

export async function benchScrapes(root: string, print: Print) {
  const directory = join(root, 'scrapes')
  print('| Groups | CPU ms | KiB | With `perLog: false`: CPU ms | KiB |\n| --- | --- | --- | --- | --- |')
  for (const groups of [100, 500, 1000, 5000]) {
    const figures = [await measure(directory, groups, true), await measure(directory, groups, false)]
    print(`| ${formatFigure(groups)} | ${figures.join(' | ')} |`)
  }
  print(`\nEach time is the median of ${scrapes} scrapes. The groups are Raft logs in one shared journal.`)
}
