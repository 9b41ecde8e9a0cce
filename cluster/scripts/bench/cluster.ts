// Compares Holdfast with other embedded Raft libraries. docs/benchmarks.md describes the method.

import { execFileSync } from 'node:child_process'
import { join, resolve } from 'node:path'
import type { Print } from '../../../scripts/bench/publish.ts'
import type { Program } from '../../../scripts/bench/run-parts.ts'
import { formatFigure, quantileOf } from '../../../scripts/bench/statistics.ts'
import type { Load } from './cluster-member.ts'
import { Cluster, freePorts, type Measurement } from './cluster-processes.ts'

type Library = keyof typeof libraries
type Contender = { name: string; program: Program }
type Phase = 'cold' | 'warmUp' | 'steady'
type Run = { name: string; cluster: Cluster } & Record<Phase, Measurement[]>
type ClusterOptions = { loadNames: (keyof typeof loads)[]; libraryNames: Library[]; warmUpSeconds: number }

const small = { bytes: 100, keys: 10_000 }
export const loads = {
  'put-1': { title: 'Puts, 1 client', kind: 'put', clients: 1, ...small },
  'put-64': { title: 'Puts, 64 clients', kind: 'put', clients: 64, ...small },
  'put-1000': { title: 'Puts, 1,000 clients', kind: 'put', clients: 1000, ...small },
  'read-1': { title: 'Reads, 1 client', kind: 'read', clients: 1, ...small },
  'read-64': { title: 'Reads, 64 clients', kind: 'read', clients: 64, ...small },
  'read-1000': { title: 'Reads, 1,000 clients', kind: 'read', clients: 1000, ...small },
  'put-64k': { title: '64 KiB puts, 16 clients', kind: 'put', clients: 16, bytes: 2 ** 16, keys: 64 },
  'put-1m': { title: '1 MiB puts, 4 clients', kind: 'put', clients: 4, bytes: 2 ** 20, keys: 4 },
} as const
export const libraries = {
  holdfast: 'Holdfast Raft',
  hashicorp: 'hashicorp/raft',
  dragonboat: 'dragonboat',
  paxos: 'Holdfast Paxos',
}
/** Paxos runs only these loads, which shortens a full run. */
const paxosLoads = ['put-1', 'put-64', 'put-1000', 'read-64', 'put-64k']
const rounds = 3
const roundSeconds = 1

/** Returns the command that starts a member, building it if necessary. */
function programOf(library: Library): Program {
  const here = import.meta.dirname
  if (library === 'holdfast' || library === 'paxos')
    return [process.execPath, join(here, 'cluster-member.js'), library === 'paxos' ? 'paxos' : 'raft']
  const program = resolve('node_modules/.cache/raft-peers', library)
  const args = ['build', '-buildvcs=false', '-o', program, `./${library}`]
  try {
    execFileSync('go', args, { cwd: 'cluster/scripts/bench/raft-peers', stdio: 'inherit' })
  } catch (cause) {
    throw new Error(`Cannot build ${library}. Install Go, or pass --library holdfast`, { cause })
  }
  return [program]
}

/** Measures the clusters in turns, so that a change in the machine's speed affects all of them. */
async function measureInTurns(runs: Run[], phase: Phase, seconds: number) {
  for (let round = 0; round < rounds; round++)
    for (const turn of runs.keys()) {
      const run = runs[(turn + round) % runs.length]
      run?.[phase].push(await run.cluster.measure(seconds))
    }
}

async function measureLoad(root: string, programs: Contender[], load: Load, warmUpSeconds: number) {
  const ports = await freePorts(3 * programs.length)
  const runs: Run[] = programs.map(({ name, program }) => ({
    name,
    cluster: new Cluster(root, program, ports.splice(0, 3), load),
    cold: [],
    warmUp: [],
    steady: [],
  }))
  try {
    for (const { cluster } of runs) await cluster.settled()
    for (const run of runs) run.cold.push(await run.cluster.measure(roundSeconds))
    // Take turns here too, so that no cluster is idle for long before it is measured.
    const remainingSeconds = warmUpSeconds - roundSeconds
    if (remainingSeconds > 0) await measureInTurns(runs, 'warmUp', remainingSeconds / rounds)
    await measureInTurns(runs, 'steady', roundSeconds)
    return runs
  } finally {
    await Promise.all(runs.map(({ cluster }) => cluster.stop()))
  }
}

function figure(results: Measurement[], field: keyof Measurement, quantile = 0.5) {
  const samples = results.map((result) => result[field] ?? Number.NaN)
  return quantileOf(samples, quantile)
}

const columns: Record<string, (run: Run) => string> = {
  'Steady ops/s (range)': ({ steady }) => {
    const [median, low, high] = [0.5, 0, 1].map((at) => formatFigure(figure(steady, 'rate', at)))
    return `${median} (${low}–${high})`
  },
  'p99 ms': ({ steady }) => formatFigure(figure(steady, 'p99')),
  'CPU µs/op': ({ steady }) => formatFigure(figure(steady, 'cpu')),
  'Memory MiB': ({ steady }) => formatFigure(figure(steady, 'memory')),
  'Cold ops/s': ({ cold }) => formatFigure(figure(cold, 'rate')),
}

export async function benchCluster(root: string, print: Print, options: ClusterOptions) {
  const { loadNames, libraryNames, warmUpSeconds } = options
  const programs = libraryNames.map((library) => ({ name: libraries[library], program: programOf(library) }))
  const row = (cells: string[]) => print(`| ${cells.join(' | ')} |`)
  const headings = ['Load', 'Library', ...Object.keys(columns)]
  row(headings)
  row(headings.map(() => '---'))
  let failed = 0
  for (const loadName of loadNames) {
    const load = loads[loadName]
    const selected = programs.filter(({ name }) => name !== libraries.paxos || paxosLoads.includes(loadName))
    const runs = await measureLoad(root, selected, load, warmUpSeconds)
    for (const run of runs) {
      row([run === runs[0] ? load.title : '', run.name, ...Object.values(columns).map((cell) => cell(run))])
      for (const result of [...run.cold, ...run.warmUp, ...run.steady]) failed += result.failed
    }
  }
  print(
    `\nMedians of ${rounds} rounds of ${roundSeconds} s, after ${warmUpSeconds} s of load. ${failed} requests failed.`,
  )
}
