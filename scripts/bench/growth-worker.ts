// Runs one row of growth.ts at one size, and writes its cost to descriptor 3. The commands use standard output.
// To profile a row: node --cpu-prof scripts/bench/dist/growth-worker.js NAME SIZE DIRECTORY SEED 3>&1 >/dev/null
import { readFileSync, writeSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { SeededRandom } from 'holdfast/internal'
import type { Row } from './growth/row.ts'
import { rows } from './growth/rows.ts'

export interface Cost {
  readonly cpuMs: number
  readonly peakMiB: number
  readonly stallMs: number
}

const [name, size, directory, seed] = process.argv.slice(2) as [string, string, string, string]
const input = { size: Number(size), directory, random: new SeededRandom(Number(seed)) }
const work = await (rows[name] as Row).prepare(input)

let [stallMs, tickedAt] = [0, performance.now()]
setInterval(() => {
  const now = performance.now()
  stallMs = Math.max(stallMs, now - tickedAt)
  tickedAt = now
}, 1)
const before = process.cpuUsage()
await work()
const { user, system } = process.cpuUsage(before)
// The timer must see the last stall too.
await setTimeout(2)
// `maxRSS` would be at least the size of the parent process, because Linux keeps that figure across an exec.
const [, peakKiB] = /VmHWM:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8')) ?? []
const cost: Cost = { cpuMs: (user + system) / 1000, peakMiB: Number(peakKiB) / 1024, stallMs }
writeSync(3, JSON.stringify(cost))
process.exit()
