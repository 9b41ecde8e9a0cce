// Benchmarks Holdfast against other storage engines ("peers") and a raw synced write (the "floor").
// Usage: npm run bench -- --help
import { fork, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, statfsSync } from 'node:fs'
import { Agent, get } from 'node:http'
import { availableParallelism, cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep, setImmediate as yieldToEventLoop } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { openLog } from '../../dist/src/api/holdfast.js'
import { benchCatchUp } from './catch-up.mjs'
import { benchCluster, libraries, loads } from './cluster.mjs'
import { benchFootprint } from './footprint.mjs'
import { benchLargeState } from './large-state.mjs'
import { benchLogs, stores, workloads } from './logs.mjs'
import { benchNode } from './node.mjs'
import { publish } from './publish.mjs'
import { slowerDisk } from './slow-disk.mjs'

const { values: options } = parseArgs({
  options: {
    directory: { type: 'string', default: tmpdir() },
    'slower-by': { type: 'string', default: '0' },
    rounds: { type: 'string', default: '200' },
    seconds: { type: 'string', default: '10' },
    entries: { type: 'string', default: '10000000' },
    store: { type: 'string', multiple: true, default: Object.keys(stores) },
    workload: { type: 'string', multiple: true, default: Object.keys(workloads) },
    turn: { type: 'string', default: '0.7' },
    mebibytes: { type: 'string', default: '1024' },
    part: {
      type: 'string',
      multiple: true,
      default: ['logs', 'server', 'length', 'footprint', 'node', 'state', 'catch-up', 'cluster'],
    },
    load: { type: 'string', multiple: true, default: Object.keys(loads) },
    library: { type: 'string', multiple: true, default: Object.keys(libraries) },
    'warm-up': { type: 'string', default: '2' },
    steady: { type: 'string', default: '15' },
    write: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
})
if (options.help) {
  process.stdout.write(`Usage: npm run bench -- [options]
  --directory DIR      a directory on the disk to measure (default: the temporary directory)
  --slower-by N        microseconds added to each flush (default 0; needs Linux and a C compiler)
  --rounds N           rounds of the node run with one client (default 200)
  --seconds N          duration of each node run with 64 and 1,000 clients (default 10)
  --entries N          entries in the long log (default 10,000,000, which takes 2.6 GB)
  --mebibytes N        size of the state that is transferred, and of the log that is copied (default 1,024, which takes 8 GB on disk)
  --part NAME          logs, server, length, footprint, node, state, catch-up or cluster; repeatable (default: all)
  --store NAME         logs: ${Object.keys(stores).join(', ')}; repeatable
  --workload NAME      logs: ${Object.keys(workloads).join(', ')}; repeatable
  --turn N             logs: seconds for each turn of a store (default 0.7)
  --load NAME          cluster: ${Object.keys(loads).join(', ')}; repeatable
  --library NAME       cluster: ${Object.keys(libraries).join(', ')}; repeatable
  --warm-up N          cluster: seconds of load between the cold and the warm rounds (default 2)
  --steady N           cluster: seconds of load before the steady rounds (default 15)
  --write              put the logs, footprint, catch-up and cluster results in docs/benchmarks.md and the README
`)
  process.exit()
}

for (const [option, known] of Object.entries({
  store: stores,
  workload: workloads,
  load: loads,
  library: libraries,
}))
  for (const name of options[option])
    if (!(name in known)) throw new Error(`Unknown --${option} "${name}": see --help`)

const entryBytes = 256
const slowerBy = Number(options['slower-by'])
const root = mkdtempSync(join(options.directory, 'holdfast-bench-'))
if (slowerBy > 0 && process.env.EXTRA_MICROSECONDS === undefined) {
  const env = slowerDisk(root, slowerBy)
  const { status } = spawnSync(process.execPath, [...process.execArgv, ...process.argv.slice(1)], {
    env,
    stdio: 'inherit',
  })
  rmSync(root, { recursive: true })
  process.exit(status ?? 1)
}
const randomValues = (count) =>
  Array.from({ length: count }, () => Buffer.alloc(entryBytes, Math.random() * 256))
const quantile = (samples, fraction) =>
  samples.toSorted((a, b) => a - b)[Math.floor(samples.length * fraction)]
const ms = (value) => `${value.toFixed(value < 10 ? 2 : 1)} ms`
/** The output of the current part. */
const printed = []

function print(line = '') {
  printed.push(line)
  process.stdout.write(`${line}\n`)
}

/**
 * Measures HTTP latency in a process that appends 2,000 entries per second, with 5 ms added to each flush.
 */
async function server() {
  let env
  try {
    env = slowerDisk(root, 5000)
  } catch (error) {
    process.stderr.write(`Skipping the server benchmark: ${error.message}\n`)
    return
  }
  const [idle, loaded] = [await measureRequests(0, env), await measureRequests(2000, env)]
  const formatLatency = (times) => `p50 ${ms(quantile(times, 0.5))}, p99 ${ms(quantile(times, 0.99))}`
  print(
    `HTTP latency with 2,000 appends/s and 5 ms added per flush: ${formatLatency(loaded)} (target: p99 under 3 ms); ` +
      `without the appends ${formatLatency(idle)}`,
  )
}

async function measureRequests(appendsPerSecond, env) {
  const args = [join(root, `server-${appendsPerSecond}`), String(appendsPerSecond)]
  const child = fork(fileURLToPath(new URL('server.mjs', import.meta.url)), args, { env })
  const [port] = await once(child, 'message')
  const agent = new Agent({ keepAlive: true })
  const times = []
  for (let sent = 0; sent < 1200; sent++) {
    const startedAt = performance.now()
    get({ host: '127.0.0.1', port, agent }, (response) =>
      response.resume().on('end', () => times.push(performance.now() - startedAt)),
    )
    await sleep(5)
  }
  child.disconnect()
  await once(child, 'exit')
  agent.destroy()
  // Discard the warm-up samples.
  return times.slice(200)
}

/** Measures opening, reading and trimming a long log. None should depend on its length. */
async function length() {
  const fill = async (directory, count) => {
    const log = openLog(directory, { create: true })
    const entries = randomValues(1000)
    while (log.nextIndex < count) {
      log.writeSync([{ kind: 'append', entries }])
      await yieldToEventLoop()
    }
    return log
  }
  const timeOpen = (directory) => {
    const startedAt = performance.now()
    const log = openLog(directory)
    const elapsedMs = performance.now() - startedAt
    log.close()
    return elapsedMs
  }
  const [short, long] = [join(root, 'short'), join(root, 'long')]
  ;(await fill(short, 1000)).close()
  const full = await fill(long, Number(options.entries))
  full.close()
  // Alternate between the logs, so that background I/O from filling them affects both equally.
  const openTimes = Array.from({ length: 60 }, () => [timeOpen(short), timeOpen(long)]).slice(20)
  const [shortMs, longMs] = [0, 1].map((at) =>
    quantile(
      openTimes.map((pair) => pair[at]),
      0.5,
    ),
  )
  print(
    `Opening 1,000 entries: ${ms(shortMs)}; ${Number(options.entries).toLocaleString('en')} entries: ${ms(longMs)}; ratio ${(longMs / shortMs).toFixed(2)} (target 1.5)`,
  )
  const log = openLog(long)
  const commitTimes = async () => {
    const samples = []
    for (let count = 0; count < 1000; count++) {
      const startedAt = performance.now()
      log.writeSync([{ kind: 'append', entries: randomValues(1) }])
      samples.push(performance.now() - startedAt)
      await yieldToEventLoop()
    }
    return quantile(samples, 0.99)
  }
  const reads = Array.from({ length: 200 }, () => {
    const from = log.nextIndex - 1000
    const startedAt = performance.now()
    log.read(from, from + 1000)
    return performance.now() - startedAt
  })
  print(`Reading the newest 1,000 entries: ${ms(quantile(reads, 0.5))}`)
  const before = await commitTimes()
  const startedAt = performance.now()
  log.writeSync([{ kind: 'trim', upTo: log.firstIndex + Math.min(1_000_000, Number(options.entries) / 2) }])
  const elapsedMs = performance.now() - startedAt
  print(
    `Trimming 1,000,000 entries: ${ms(elapsedMs)} (target 5 ms); p99 of 1,000 commits: ${ms(before)} before, ${ms(await commitTimes())} after`,
  )
  log.close()
}

const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'))
/** Names of the magic numbers in statfs(2). */
const fileSystems = {
  ef53: 'ext4',
  58465342: 'XFS',
  '9123683e': 'Btrfs',
  '2fc12fc1': 'ZFS',
  1021994: 'tmpfs',
}
const magic = statfsSync(root).type.toString(16)
const setup =
  `holdfast ${version}, Node ${process.version}, ${availableParallelism()} cores (${cpus()[0]?.model}), ${fileSystems[magic] ?? `file system 0x${magic}`}` +
  `${slowerBy > 0 ? `, ${slowerBy} µs added per flush` : ''}`
print(`${setup}\n`)
try {
  const logs = () =>
    benchLogs(root, {
      storeNames: options.store,
      workloadNames: options.workload,
      turnSeconds: Number(options.turn),
      print,
    })
  const node = () =>
    benchNode(root, { seconds: Number(options.seconds), rounds: Number(options.rounds), print })
  const state = () => benchLargeState(root, { mebibytes: Number(options.mebibytes), print })
  const catchUp = () => benchCatchUp(root, { mebibytes: Number(options.mebibytes), print })
  const cluster = () =>
    benchCluster(root, {
      loadNames: options.load,
      libraryNames: options.library,
      warmUpSeconds: Number(options['warm-up']),
      steadySeconds: Number(options.steady),
      print,
    })
  const footprint = () => benchFootprint(root, { print })
  const parts = { logs, server, length, footprint, node, state, 'catch-up': catchUp, cluster }
  for (const part of options.part) {
    printed.length = 0
    const chart = await parts[part]()
    if (options.write) publish(part, `${printed.join('\n')}\nMeasured with ${setup}.`, chart)
    print()
  }
} finally {
  rmSync(root, { recursive: true, force: true })
}
