// Compares Holdfast's logs with databases for Node.js, and with Go and Rust libraries. Each store runs in a worker process, which reads
// one request per line:
//
//     open|close|save|steady|replace|scan|get MS CALLS ENTRIES BYTES WRITERS PURGE_BYTES GROUPS
//
// Each of its writers repeats the command until either limit, MS or CALLS, is reached. The reply is one line of
// JSON, `{ ms, times }`, with the elapsed milliseconds in total and for each call.
//
// Unless GROUPS is 0, `open`, `save` and `close` apply to that many logs. `open` creates them if ENTRIES is
// 0, and otherwise checks that each has that many entries. One call of `save` saves to all of them
// concurrently. `steady` is like it, but every tenth group is quiet: it saves in one call out of 20, and never purges. In one
// call out of 10, each of the others first purges all but its last 100 entries. A Node worker adds `stallMs` to its reply, the longest stall of its event loop.
//
// Only a Node worker has `reopen`, which opens a closed log again, and a `scan` that reads all entries of all groups.

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Bar, drawChart, type Panel } from './chart.ts'
import type { Print } from './publish.ts'
import type { Program } from './run-parts.ts'
import { formatFigure, quantileOf } from './statistics.ts'
import { writtenBytes } from './written-bytes.ts'

export type StoreName = keyof typeof stores
type Workload = 'growing' | 'purged' | 'writers' | 'reads' | 'replace'
type Command = 'open' | 'reopen' | 'close' | 'save' | 'steady' | 'replace' | 'scan' | 'get'
type Request = {
  [Field in 'ms' | 'calls' | 'entries' | 'bytes' | 'writers' | 'purgeBytes' | 'groups']?: number
}
type Reply = { ms: number; times: number[]; stallMs?: number; memoryMebibytes?: number | undefined }
type Run = { fill?: Request; rows: [label: string, Command, Request][] }
type LogOptions = { storeNames: StoreName[]; workloadNames: Workload[]; turnSeconds: number; setup: string }

const cache = resolve('node_modules/.cache/log-peers')
const mebibyte = 2 ** 20
const unlimited = 1e9
const rounds = 3
/** V8 optimizes in the background, and the p99 of a save is steady only after about 6,000 calls. */
const warmUpCalls = 10_000

function build(language: string, tool: string, args: string[], program: string): Program {
  try {
    execFileSync(tool, args, { cwd: join('scripts/bench/log-peers', language), stdio: 'inherit' })
    return [join(cache, program)]
  } catch (cause) {
    throw new Error(`Cannot build a peer. Install ${tool}, or select other stores with --store`, { cause })
  }
}

const node = (): Program => [process.execPath, join(import.meta.dirname, 'log-worker.js')]
function nodeWithPeers(): Program {
  const args = ['install', '--no-package-lock', '--no-audit', '--no-fund', '--loglevel=error']
  execFileSync('npm', args, { cwd: 'scripts/bench/log-peers/node', stdio: ['ignore', 'ignore', 'inherit'] })
  return node()
}
const go = () => build('go', 'go', ['build', '-buildvcs=false', '-o', join(cache, 'go'), '.'], 'go')
const rust = () =>
  build(
    'rust',
    'cargo',
    ['build', '--quiet', '--release', '--target-dir', cache],
    'release/raft-engine-worker',
  )

/** `lacks` lists the workloads that a store does not run. */
export const stores = {
  floor: { program: node, lacks: ['writers', 'reads', 'replace'] },
  save: { program: node, lacks: [] },
  saveSync: { program: node, lacks: ['writers'] },
  Paxos: { program: node, lacks: [] },
  LMDB: { program: node, lacks: [] },
  // Its writes are measured with many groups, which is what it is for.
  shared: { program: node, lacks: ['growing', 'purged', 'writers', 'replace'] },
  'better-sqlite3': { program: nodeWithPeers, lacks: [] },
  'classic-level': { program: nodeWithPeers, lacks: [] },
  'lmdb-js': { program: node, lacks: [] },
  'raft-wal': { program: go, lacks: [] },
  'etcd-wal': { program: go, lacks: ['reads'] },
  'raft-boltdb': { program: go, lacks: [] },
  'raft-engine': { program: rust, lacks: [] },
}

/** The stores that run many groups, with their headings. */
export const groupStores: Partial<Record<StoreName, string>> = {
  shared: 'Holdfast, one shared journal',
  LMDB: 'Holdfast, one LMDB environment',
  save: 'Holdfast, a journal per group',
  'better-sqlite3': 'better-sqlite3, one database',
  'classic-level': 'classic-level, one database',
  'lmdb-js': 'lmdb-js, one database',
  'raft-engine': 'raft-engine, one engine',
  'raft-boltdb': 'raft-boltdb, a file per group',
  'raft-wal': 'raft-wal, a directory per group',
}
const groupCounts = [100, 1000]
const fillGroups = { calls: 10, entries: 100 }
/** A journal needs the most. It keeps six open, and opens others briefly. */
const descriptorsPerGroup = 8

/** The rows that the chart shows, with their titles. They show where Holdfast is slower, as well as faster. */
const chartTitles: Record<string, string> = {
  'Purged, 1 × 256 B': 'Save one entry of 256 B to a purged log',
  '64 writers, 1 × 256 B': 'The same, with 64 concurrent writers',
  'Purged, 100 × 256 B': 'Save 100 entries of 256 B to a purged log',
  'Growing, 4 × 1 MiB': 'Save 4 entries of 1 MiB to a growing log',
  'Read 1,000 in order': 'Read 1,000 entries in order',
  'Read 1 at random': 'Read one entry at random',
}

/** The bars of a panel. Each shows the fastest of its stores. */
const chartBars: readonly {
  names: readonly StoreName[]
  kind: Bar['kind']
  label: (name: string) => string
}[] = [
  { names: ['save'], kind: 'holdfast', label: () => 'Holdfast' },
  { names: ['better-sqlite3'], kind: 'node', label: String },
  { names: ['classic-level'], kind: 'node', label: String },
  { names: ['lmdb-js'], kind: 'node', label: String },
  { names: ['raft-wal', 'etcd-wal', 'raft-boltdb'], kind: 'native', label: (name) => `${name} (Go)` },
  { names: ['raft-engine'], kind: 'native', label: (name) => `${name} (Rust)` },
]

const shapes = {
  '1 × 256 B': { entries: 1, bytes: 256 },
  '10 × 256 B': { entries: 10, bytes: 256 },
  '100 × 256 B': { entries: 100, bytes: 256 },
  '1,000 × 256 B': { entries: 1000, bytes: 256 },
  '1 × 64 KiB': { entries: 1, bytes: 65_536 },
  '1 × 1 MiB': { entries: 1, bytes: mebibyte },
  '4 × 1 MiB': { entries: 4, bytes: mebibyte },
}
const purgeBytes = 32 * mebibyte
/** Saves of 1 MiB would give Holdfast larger segments for the small saves that follow. */
const fillAndPurge = { calls: 512, entries: 8, bytes: 65_536, purgeBytes }
const fillMillion = { calls: 4000, entries: 250 }

/** Each workload is a list of runs. A run starts with new logs, saves `fill`, and measures its rows. */
export const workloads: Record<Workload, Run[]> = {
  growing: Object.entries(shapes).map(([label, shape]) => {
    // The limit on a turn bounds the disk space.
    const calls = Math.ceil((128 * mebibyte) / (shape.entries * shape.bytes))
    return { rows: [[`Growing, ${label}`, 'save', { ...shape, calls }]] }
  }),
  purged: [
    {
      fill: fillAndPurge,
      rows: Object.entries(shapes).map(([label, shape]) => [
        `Purged, ${label}`,
        'save',
        { ...shape, purgeBytes },
      ]),
    },
  ],
  writers: [{ fill: fillAndPurge, rows: [['64 writers, 1 × 256 B', 'save', { writers: 64, purgeBytes }]] }],
  reads: [
    {
      fill: fillMillion,
      rows: [
        ['Read 1,000 in order', 'scan', { entries: 1000 }],
        ['Read 1 at random', 'get', {}],
      ],
    },
  ],
  replace: [
    {
      fill: { calls: 500, entries: 1000 },
      rows: [
        ['Replace the last 10', 'replace', { entries: 10, calls: 20 }],
        ['Replace the last 100,000', 'replace', { entries: 100_000, calls: 1 }],
      ],
    },
  ],
}

export class Worker {
  readonly name: StoreName
  readonly directory: string
  readonly #child
  readonly #replies

  constructor(name: StoreName, directory: string) {
    this.name = name
    this.directory = directory
    const [program, ...args] = stores[name].program()
    this.#child = spawn(program, [...args, name, directory], { stdio: ['pipe', 'pipe', 'inherit'] })
    this.#replies = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]()
  }

  async run(
    command: Command,
    { ms = unlimited, calls = 1, entries = 1, bytes = 256, writers = 1, purgeBytes = 0, groups = 0 } = {},
  ): Promise<Reply> {
    this.#child.stdin.write(
      `${[command, ms, calls, entries, bytes, writers, purgeBytes, groups].join(' ')}\n`,
    )
    const { value } = await this.#replies.next()
    if (value === undefined) throw new Error(`${this.name} ended during "${command}"`)
    const reply: Reply = JSON.parse(value)
    // Sample it now, because a store may release memory while the others run.
    return groups > 0 ? { ...reply, memoryMebibytes: this.#anonymousMebibytes() } : reply
  }

  /** Like {@link run}, and also returns what the process has read with system calls, from the disk or from its cache. */
  async runCountingReads(command: Command, request?: Request): Promise<Reply & { readBytes: number }> {
    const count = () =>
      Number(readFileSync(`/proc/${this.#child.pid}/io`, 'utf8').match(/^rchar: (\d+)/m)?.[1])
    // Wait until the process has loaded its own code.
    await this.run(command, { ...request, calls: 0 })
    const before = count()
    return { ...(await this.run(command, request)), readBytes: count() - before }
  }

  /** Resident memory without the pages of mapped files, which only Linux reports. */
  #anonymousMebibytes() {
    if (process.platform !== 'linux') return undefined
    const status = readFileSync(`/proc/${this.#child.pid}/status`, 'utf8')
    return Number(status.match(/^RssAnon:\s*(\d+)/m)?.[1]) / 1024
  }

  async end() {
    this.#child.stdin.end()
    await once(this.#child, 'exit')
  }

  async kill() {
    this.#child.kill('SIGKILL')
    await once(this.#child, 'exit')
  }
}

async function withNewLogs(workers: Worker[], fill: Request | undefined, work?: () => Promise<void>) {
  for (const worker of workers) {
    mkdirSync(worker.directory)
    await worker.run('open')
    if (fill !== undefined) await worker.run('save', fill)
  }
  await work?.()
  for (const worker of workers) {
    await worker.run('close')
    rmSync(worker.directory, { recursive: true, maxRetries: 5 })
  }
  execFileSync('sync')
}

/** Lets the workers take turns, so that a change in the machine's speed affects all of them. */
async function measure(workers: Worker[], command: Command, request: Request) {
  const turns = new Map<StoreName, Reply[]>(workers.map(({ name }) => [name, []]))
  // Round 0 is the warm-up.
  for (let round = 0; round <= rounds; round++)
    for (const worker of round % 2 === 0 ? workers : workers.toReversed()) {
      const reply = await worker.run(command, request)
      if (round > 0) turns.get(worker.name)?.push(reply)
      // Keep a store's background work out of the next turn.
      await sleep(50)
    }
  return turns
}

function meanMicroseconds(turns: Reply[]) {
  const calls = turns.reduce((sum, { times }) => sum + times.length, 0)
  return (1000 * turns.reduce((sum, { ms }) => sum + ms, 0)) / calls
}

function formatCell(turns: Reply[] | undefined) {
  if (turns === undefined) return ''
  const times = turns.flatMap((turn) => turn.times)
  return `${formatFigure(meanMicroseconds(turns))} (${formatFigure(1000 * quantileOf(times, 0.99))})`
}

function barsOf(turns: ReadonlyMap<StoreName, Reply[]>): Bar[] {
  return chartBars.flatMap(({ names, kind, label }) =>
    [...turns]
      .filter(([name]) => names.includes(name))
      .map(([name, replies]) => ({ label: label(name), kind, microseconds: meanMicroseconds(replies) }))
      .sort((a, b) => a.microseconds - b.microseconds)
      .slice(0, 1),
  )
}

/** Prints a Markdown table, and returns a chart of some of its rows. */
export async function benchLogs(root: string, print: Print, options: LogOptions) {
  const { storeNames, workloadNames, turnSeconds, setup } = options
  const bars = new Map<string, Bar[]>()
  const all = storeNames.map((name) => new Worker(name, join(root, `log-${name}`)))
  const printRow = (cells: string[]) => print(`| ${cells.join(' | ')} |`)
  await withNewLogs(all, { calls: warmUpCalls, entries: 2 })
  printRow(['Mean µs per call (p99)', ...storeNames])
  printRow(Array(storeNames.length + 1).fill('---'))
  for (const workload of workloadNames) {
    const workers = all.filter(({ name }) => !stores[name].lacks.some((lacked) => lacked === workload))
    for (const { fill, rows } of workloads[workload])
      await withNewLogs(workers, fill, async () => {
        for (const [label, command, request] of rows) {
          const turns = await measure(workers, command, {
            ms: Math.ceil(1000 * turnSeconds),
            calls: unlimited,
            ...request,
          })
          printRow([label, ...storeNames.map((name) => formatCell(turns.get(name)))])
          bars.set(label, barsOf(turns))
        }
      })
  }
  for (const worker of all) await worker.end()
  print(
    `\nEach store first made ${formatFigure(warmUpCalls)} saves. For each row, it had a turn to warm up, and then ${rounds} turns of up to ${turnSeconds} s.`,
  )
  const panels = Object.entries(chartTitles).flatMap(([label, title]): Panel[] =>
    bars.has(label) ? [{ title, bars: bars.get(label) ?? [] }] : [],
  )
  return drawChart(panels, `Every save is durable. ${setup}`)
}

/** Node and Go raise their soft limit to the hard limit. */
function checkDescriptorLimit(needed: number) {
  const limit = Number(execFileSync('sh', ['-c', 'ulimit -Hn'], { encoding: 'utf8' }))
  if (limit < needed)
    throw new Error(
      `Many groups need ${needed} file descriptors, but the limit is ${limit}: raise "ulimit -Hn"`,
    )
}

/** Fills new logs in one process, and reopens them in another. */
async function openFilledGroups(name: StoreName, directory: string, groups: number) {
  mkdirSync(directory)
  const filler = new Worker(name, directory)
  await filler.run('open', { groups, entries: 0 })
  await filler.run('save', { groups, ...fillGroups })
  await filler.run('close', { groups })
  await filler.end()
  execFileSync('sync')
  const worker = new Worker(name, directory)
  const { ms } = await worker.run('open', { groups, entries: fillGroups.calls * fillGroups.entries })
  return { worker, openMs: ms }
}

function longestStallMs(replies: Reply[]) {
  const stalls = replies.flatMap(({ stallMs }) => stallMs ?? [])
  return stalls.length > 0 ? Math.max(...stalls) : undefined
}

/**
 * Returns the time per save, the longest stall, and the bytes that the device writes for each byte of an entry. That
 * counter includes all processes, so the stores run one after another.
 */
async function measureSteadyState(worker: Worker, groups: number, saves: number) {
  const request = { groups, entries: 10, bytes: 256, calls: 20 * Math.ceil(saves / groups / 20) }
  const savesDone = request.calls * groups * (0.9 + 0.1 / 20)
  // The first run purges what the groups were filled with, and leaves segments in which only quiet groups live.
  await worker.run('steady', request)
  execFileSync('sync')
  const bytesBefore = writtenBytes(worker.directory)
  const reply = await worker.run('steady', request)
  execFileSync('sync')
  const bytes = writtenBytes(worker.directory) - bytesBefore
  return [(1000 * reply.ms) / savesDone, reply.stallMs, bytes / (savesDone * request.entries * request.bytes)]
}

/** Prints a Markdown table. Rounds have no time limit, so that all stores end with logs of equal length. */
export async function benchGroups(root: string, print: Print, storeNames: StoreName[], saves: number) {
  if (!(saves > 0)) throw new Error(`Invalid --saves ${saves}: expected a positive number`)
  checkDescriptorLimit(descriptorsPerGroup * Math.max(...groupCounts))
  const printRow = (cells: string[]) => print(`| ${cells.join(' | ')} |`)
  const headings = [
    'Groups',
    'Store',
    'µs per save',
    'Longest stall ms',
    'Open ms',
    'Anonymous RSS MiB',
    'Steady: µs per save',
    'Steady: longest stall ms',
    'Steady: bytes written per byte',
  ]
  printRow(headings)
  printRow(headings.map(() => '---'))
  for (const groups of groupCounts) {
    const opened = []
    for (const name of (Object.keys(groupStores) as StoreName[]).filter((name) => storeNames.includes(name)))
      opened.push(await openFilledGroups(name, join(root, `groups-${name}`), groups))
    const workers = opened.map(({ worker }) => worker)
    for (const worker of workers)
      await worker.run('save', { groups, entries: 10, calls: warmUpCalls / groups })
    const turns = await measure(workers, 'save', { groups, entries: 10, calls: Math.ceil(saves / groups) })
    for (const { worker, openMs } of opened) {
      const replies = turns.get(worker.name) ?? []
      const figures = [
        meanMicroseconds(replies) / groups,
        longestStallMs(replies),
        openMs,
        replies.at(-1)?.memoryMebibytes,
        ...(await measureSteadyState(worker, groups, 20 * saves)),
      ]
      const cells = figures.map((figure) => (figure === undefined ? '' : formatFigure(figure)))
      printRow([formatFigure(groups), groupStores[worker.name] ?? worker.name, ...cells])
      await worker.run('close', { groups })
      await worker.end()
      rmSync(worker.directory, { recursive: true, maxRetries: 5 })
    }
  }
  print(
    `\nEach store had ${formatFigure(warmUpCalls)} saves and a round to warm up, and then ${rounds} rounds of ${formatFigure(saves)} saves.`,
  )
  print(
    `The steady state then had two rounds of about ${formatFigure(20 * saves)} saves, of which the second counts.`,
  )
}
