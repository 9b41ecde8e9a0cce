// Measures a restart after a reboot: the store's process was killed, and none of its files is in the page cache.
import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { groupStores, type StoreName, Worker } from './logs.ts'
import type { Print } from './publish.ts'
import { formatFigure, quantileOf } from './statistics.ts'

const mebibyte = 2 ** 20
const groups = 100
/** With their headers, this many entries of 256 B in each group take about 1 GiB. */
const entriesPerGroup = 38_000
const rounds = 3
/** raft-boltdb and LMDB would take minutes to fill. */
const contenders: readonly StoreName[] = ['shared', 'raft-engine', 'raft-wal']

/** Unlike `drop_caches`, this needs no privileges. */
function evictFromPageCache(directory: string): void {
  execFileSync('sync')
  const evict = ['dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none']
  execFileSync('find', [directory, '-type', 'f', '-exec', ...evict, ';'])
}

async function fill(name: StoreName, directory: string, entries: number): Promise<void> {
  mkdirSync(directory)
  const worker = new Worker(name, directory)
  await worker.run('open', { groups, entries: 0 })
  await worker.run('save', { groups, entries, calls: entriesPerGroup / entries })
  await worker.kill()
}

/** Returns the milliseconds of the open, the MiB that it reads, and the milliseconds until all entries are read. */
async function restart(name: StoreName, directory: string): Promise<number[]> {
  evictFromPageCache(directory)
  const worker = new Worker(name, directory)
  const open = await worker.runCountingReads('open', { groups, entries: entriesPerGroup })
  const replay = name === 'shared' ? [open.ms + (await worker.run('scan', { groups, entries: 1000 })).ms] : []
  await worker.kill()
  return [open.ms, open.readBytes / mebibyte, ...replay]
}

async function benchFirstRead(root: string, print: Print): Promise<void> {
  const directory = join(root, 'restart-single')
  mkdirSync(directory)
  const worker = new Worker('save', directory)
  await worker.run('open')
  await worker.run('save', { entries: 250, calls: 16_000 })
  await worker.run('close')
  evictFromPageCache(directory)
  await worker.run('reopen')
  const reads = []
  // There are so many segments that few of these reads find theirs in memory.
  for (let count = 0; count < 31; count++) reads.push(await worker.runCountingReads('get'))
  await worker.kill()
  rmSync(directory, { recursive: true })
  const [ms, kibibytes] = [reads.map(({ ms }) => ms), reads.map(({ readBytes }) => readBytes / 1024)].map(
    (figures) => formatFigure(quantileOf(figures, 0.5)),
  )
  print(
    `\nIn a cold single log of 1 GiB, the first read in a segment takes ${ms} ms, and reads ${kibibytes} KiB.`,
  )
}

export async function benchRestarts(root: string, print: Print, storeNames: readonly StoreName[]) {
  const names = contenders.filter((name) => storeNames.includes(name))
  print(
    '| Each save | Store | Open ms | MiB read | Open and read all entries, ms |\n| --- | --- | --- | --- | --- |',
  )
  for (const entries of [10, 100]) {
    const stores = names.map((name) => ({
      name,
      directory: join(root, `restart-${name}`),
      runs: [] as number[][],
    }))
    for (const { name, directory } of stores) await fill(name, directory, entries)
    for (let round = 0; round < rounds; round++)
      for (const { name, directory, runs } of stores) runs.push(await restart(name, directory))
    for (const { name, directory, runs } of stores) {
      const cells = [0, 1, 2].map((column) => {
        const figures = runs.flatMap((run) => run[column] ?? [])
        return figures.length === 0 ? '' : formatFigure(quantileOf(figures, 0.5))
      })
      print(`| ${entries} × 256 B | ${groupStores[name]} | ${cells.join(' | ')} |`)
      rmSync(directory, { recursive: true })
    }
  }
  print(`\nEach figure is the median of ${rounds} restarts of ${groups} groups, which hold about 1 GiB.`)
  if (storeNames.includes('save')) await benchFirstRead(root, print)
}
