// Measures how long the write of a large metadata value blocks the event loop, and how long a vote waits behind it.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { type LogStore, openSharedLog, SharedJournal } from 'holdfast'
import type { Print } from './publish.ts'
import { formatFigure, quantileOf } from './statistics.ts'

const shapes = {
  '1 × 64 KiB': { logs: 1, bytes: 2 ** 16, rounds: 300 },
  '1 × 16 MiB': { logs: 1, bytes: 2 ** 24, rounds: 30 },
  '200 × 5 KiB': { logs: 200, bytes: 5 * 1024, rounds: 30 },
}

const set = (log: LogStore, key: string, value: Uint8Array) => log.write([{ kind: 'setMeta', key, value }])

export async function benchLargeValues(root: string, print: Print) {
  print(
    '| Values in one turn, in a shared journal | Median ms in the calls | Median ms until a vote is durable |',
  )
  print('| --- | --- | --- |')
  for (const [name, { logs, bytes, rounds }] of Object.entries(shapes)) {
    const directory = join(root, 'large-values')
    const journal = SharedJournal.open(directory, { create: true })
    const open = (log: string) => openSharedLog(journal, log, { create: true })
    const voter = open('voter')
    const writers = Array.from({ length: logs }, (_, at) => open(`${at}`))
    const [blockedMs, durableMs]: [number[], number[]] = [[], []]
    for (let round = 0; round < rounds; round++) {
      const value = Buffer.alloc(bytes, round)
      const startedAt = performance.now()
      const writes = writers.map((log) => set(log, 'snapshot', value))
      blockedMs.push(performance.now() - startedAt)
      await Promise.all([...writes, set(voter, 'vote', Uint8Array.of(round))])
      durableMs.push(performance.now() - startedAt)
    }
    journal.close()
    rmSync(directory, { recursive: true })
    const medians = [blockedMs, durableMs].map((times) => formatFigure(quantileOf(times, 0.5)))
    print(`| ${name} | ${medians.join(' | ')} |`)
  }
  print()
}
