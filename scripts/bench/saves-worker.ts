// Runs one workload of saves.ts on the checkout in the first argument, and prints the cost of one save as JSON.
// Each line of its input starts another round.
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setImmediate as yieldToEventLoop } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { GCProfiler, getHeapStatistics } from 'node:v8'
import type { RaftEntry, RaftStorage as Storage } from 'holdfast/raft'
import { Registry } from 'prom-client'

export interface SaveWorkload {
  readonly store: 'shared' | 'journal' | 'LMDB'
  readonly groups: number
  readonly entries: number
  readonly bytes: number
  /** The turns of a round. In each, all groups save at the same time. */
  readonly turns: number
  /** Whether every tenth group is quiet, and the others purge in every tenth turn. */
  readonly purges?: boolean
  readonly hasMetrics?: boolean
  readonly hasCodec?: boolean
}

const [checkout, directory, json] = process.argv.slice(2) as [string, string, string]
const workload: SaveWorkload = JSON.parse(json)
const load = (name: string) => import(pathToFileURL(join(checkout, `dist/src/api/${name}.js`)).href)
const { SharedJournal, createCborCodec }: typeof import('holdfast') = await load('holdfast')
const { RaftStorage, MemorySnapshotStore }: typeof import('holdfast/raft') = await load('raft')
const { openLmdbLog }: typeof import('holdfast/lmdb') = await load('lmdb')
const { createMetrics }: typeof import('holdfast/metrics') = await load('metrics')

function open(): Storage<unknown>[] {
  const observer = workload.hasMetrics ? createMetrics({ registry: new Registry() }) : undefined
  const options = { create: true, observer }
  const codec = workload.hasCodec ? createCborCodec<unknown>() : undefined
  if (workload.store === 'journal') return [RaftStorage.open(directory, { ...options, codec })]
  if (workload.store === 'LMDB')
    return [
      new RaftStorage(
        { log: openLmdbLog(directory, options), snapshots: new MemorySnapshotStore() },
        { codec },
      ),
    ]
  const journal = SharedJournal.open(directory, options)
  return Array.from({ length: workload.groups }, (_, group) =>
    RaftStorage.openShared(journal, `group-${group}`, { create: true, codec }),
  )
}

const groups = open().map((storage) => ({ storage, last: 0 }))
for (const group of groups) {
  group.storage.attachStateMachine({ durableApplied: () => ({ index: group.last, term: 1 }) })
  group.storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 } })
}
const data = randomBytes(workload.bytes)
let turn = 0

/** Returns the number of saves. */
async function run(): Promise<number> {
  let count = 0
  for (const end = turn + workload.turns; turn < end; turn++) {
    await yieldToEventLoop()
    const saves: Promise<void>[] = []
    for (const [at, group] of groups.entries()) {
      const isQuiet = workload.purges && at % 10 === 9
      if (isQuiet && turn % 20 !== Math.floor(at / 10) % 20) continue
      const kept = 10 * workload.entries
      if (workload.purges && !isQuiet && turn % 10 === at % 10 && group.last > kept)
        group.storage.log.purge({ index: group.last - kept, term: 1 })
      const entries: RaftEntry<unknown>[] = []
      while (entries.length < workload.entries)
        entries.push({ index: ++group.last, term: 1, kind: 'command', data })
      saves.push(group.storage.save({ entries }))
    }
    await Promise.all(saves)
    count += saves.length
  }
  return count
}

/** The time for which the main thread has run, in user space or in the kernel. */
const cpuMicroseconds = () => Number(readFileSync('/proc/thread-self/schedstat', 'utf8').split(' ')[0]) / 1000

for await (const _ of createInterface({ input: process.stdin })) {
  const profiler = new GCProfiler()
  profiler.start()
  const [startedAt, heapBefore] = [cpuMicroseconds(), getHeapStatistics().used_heap_size]
  const saves = await run()
  const microseconds = cpuMicroseconds() - startedAt
  let heapBytes = getHeapStatistics().used_heap_size - heapBefore
  for (const { beforeGC, afterGC } of profiler.stop().statistics)
    heapBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize
  process.stdout.write(
    `${JSON.stringify({ microseconds: microseconds / saves, heapBytes: heapBytes / saves })}\n`,
  )
}
