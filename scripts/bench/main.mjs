// What a durable log costs: Holdfast, its peers and the floor in one run. `npm run bench -- --help`
import { fork, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, statfsSync } from 'node:fs'
import { Agent, get } from 'node:http'
import { availableParallelism, cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as sleep, setImmediate as turn } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { openLog } from '../../dist/src/index.js'
import { benchCluster } from './cluster.mjs'
import { benchNode } from './node.mjs'
import { installPeers, openPeers, peers, programPeer } from './peers.mjs'
import { benchRestart } from './restart.mjs'
import { slowerDisk } from './slow-disk.mjs'

const { values: options } = parseArgs({
  options: {
    directory: { type: 'string', default: tmpdir() },
    'slower-by': { type: 'string', default: '0' },
    rounds: { type: 'string', default: '400' },
    seconds: { type: 'string', default: '10' },
    entries: { type: 'string', default: '10000000' },
    peer: { type: 'string', multiple: true, default: [] },
    mebibytes: { type: 'string', default: '1024' },
    part: {
      type: 'string',
      multiple: true,
      default: ['commits', 'group', 'server', 'length', 'node', 'restart', 'cluster'],
    },
    help: { type: 'boolean', default: false },
  },
})
if (options.help) {
  process.stdout.write(`Usage: npm run bench -- [options]
  --directory DIR      on the disk to measure (default: the temporary directory)
  --slower-by N        microseconds that each flush takes longer (default 0; Linux, with a C compiler)
  --rounds N           commits of each size by each peer (default 400)
  --seconds N          how long each node is measured with 64 and with 1,000 clients (default 10)
  --entries N          of the long log (default 10,000,000: 2.6 GB)
  --peer NAME=PROGRAM  one more peer: see programPeer in scripts/bench/peers.mjs
  --mebibytes N        of the state that a node restarts with (default 1,024, which takes 5 GB on disk)
  --part NAME          commits, group, server, length, node, restart or cluster; may be repeated (default: all)
`)
  process.exit()
}

const entryBytes = 256
/** Commits of one log before it is another's turn: a log is not used right after five others have filled the processor's caches. */
const inARow = 10
const slowerBy = Number(options['slower-by'])
const home = mkdtempSync(join(options.directory, 'holdfast-bench-'))
if (slowerBy > 0 && process.env.EXTRA_MICROSECONDS === undefined) {
  const env = slowerDisk(home, slowerBy)
  const { status } = spawnSync(process.execPath, [...process.execArgv, ...process.argv.slice(1)], {
    env,
    stdio: 'inherit',
  })
  rmSync(home, { recursive: true })
  process.exit(status ?? 1)
}
const valuesOf = (count) => Array.from({ length: count }, () => Buffer.alloc(entryBytes, Math.random() * 256))
const quantile = (samples, part) => samples.toSorted((a, b) => a - b)[Math.floor(samples.length * part)]
const ms = (value) => `${value.toFixed(value < 10 ? 2 : 1)} ms`
const print = (line = '') => process.stdout.write(`${line}\n`)

async function commits() {
  installPeers()
  const programs = options.peer.map((one) => one.split('='))
  const opened = await openPeers(
    { ...peers, ...Object.fromEntries(programs.map(([name, path]) => [name, programPeer(path)])) },
    join(home, 'commits'),
  )
  const targets = { 1: 1.05, 10: 1.05, 100: 1.1, 1000: 1.3 }
  // Code that has just begun to run is slow: V8 compiles it for good after some thousand calls.
  await warmUp(opened, 10, 4000)
  const rows = opened.map(() => [])
  for (const size of Object.keys(targets).map(Number)) {
    await warmUp(opened, size, 600)
    const samples = opened.map(() => [])
    for (let round = 0; round < options.rounds; round += inARow) {
      const order = opened.map((_, at) => [Math.random(), at]).sort(([a], [b]) => a - b)
      for (const [, at] of order) {
        for (let count = 0; count < inARow; count++) {
          const values = valuesOf(size)
          const startedAt = performance.now()
          const own = await opened[at].commit(values)
          samples[at].push(own ?? performance.now() - startedAt)
          await turn()
        }
      }
    }
    const floor = quantile(samples[0], 0.5)
    for (const [at, one] of samples.entries()) {
      const median = quantile(one, 0.5)
      rows[at].push(at === 0 ? ms(median) : `${(median / floor).toFixed(2)} (p99 ${ms(quantile(one, 0.99))})`)
    }
  }
  for (const peer of opened) await peer.close()
  print('| a commit of | 1 entry | 10 | 100 | 1,000 |\n| --- | --- | --- | --- | --- |')
  for (const [at, { name }] of opened.entries()) print(`| ${name} | ${rows[at].join(' | ')} |`)
  print(`| target for holdfast | ${Object.values(targets).join(' | ')} |`)
  print(
    `\nMedians of ${options.rounds}, as multiples of the floor, whose own are times. Entries of ${entryBytes} bytes.`,
  )
}

async function warmUp(opened, size, ms) {
  for (const { commit } of opened)
    for (const end = performance.now() + ms; performance.now() < end; await turn())
      await commit(valuesOf(size))
}

/** Many callers, one entry each, on the same log. */
async function group() {
  const log = openLog(join(home, 'group'), { create: true })
  const entries = valuesOf(1)
  const delay = monitorEventLoopDelay({ resolution: 1 })
  let count = 0
  const callUntil = async (end) => {
    for (; performance.now() < end; count++) await log.write([{ kind: 'append', entries }])
  }
  await Promise.all(Array.from({ length: 256 }, () => callUntil(performance.now() + 1000)))
  count = 0
  delay.enable()
  await Promise.all(Array.from({ length: 256 }, () => callUntil(performance.now() + 4000)))
  delay.disable()
  log.close()
  print(
    `256 callers of write(): ${Math.round(count / 4).toLocaleString('en')} durable entries a second; the event loop was held ` +
      `for ${ms(delay.max / 1e6)} at most (targets: 200,000 where a disk does 3,000 flushes, 10 ms)`,
  )
}

/** Other requests to a process that appends 2,000 times a second, where a flush takes 5 ms longer. */
async function server() {
  let env
  try {
    env = slowerDisk(home, 5000)
  } catch (error) {
    process.stderr.write(`The server is left out: ${error.message}\n`)
    return
  }
  const [alone, beside] = [await answerTimes(0, env), await answerTimes(2000, env)]
  const say = (times) => `p50 ${ms(quantile(times, 0.5))}, p99 ${ms(quantile(times, 0.99))}`
  print(
    `A flush takes 5 ms longer, 2,000 appends a second: other requests ${say(beside)} (target: p99 under 3 ms); ` +
      `without the appends ${say(alone)}`,
  )
}

async function answerTimes(appendsPerSecond, env) {
  const words = [join(home, `server-${appendsPerSecond}`), String(appendsPerSecond)]
  const child = fork(fileURLToPath(new URL('server.mjs', import.meta.url)), words, { env })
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
  // The first are those of code that has just begun to run.
  return times.slice(200)
}

/** Opening, reading and trimming do not depend on how long a log is. */
async function length() {
  const fill = async (directory, count) => {
    const log = openLog(directory, { create: true })
    const entries = valuesOf(1000)
    while (log.nextIndex < count) {
      log.commit([{ kind: 'append', entries }])
      await turn()
    }
    return log
  }
  const opening = (directory) => {
    const startedAt = performance.now()
    const log = openLog(directory)
    const took = performance.now() - startedAt
    log.close()
    return took
  }
  const [short, long] = [join(home, 'short'), join(home, 'long')]
  ;(await fill(short, 1000)).close()
  const full = await fill(long, Number(options.entries))
  full.close()
  // By turns: the disk is still busy with what was written.
  const openings = Array.from({ length: 60 }, () => [opening(short), opening(long)]).slice(20)
  const [few, many] = [0, 1].map((at) =>
    quantile(
      openings.map((one) => one[at]),
      0.5,
    ),
  )
  print(
    `Opening 1,000 entries ${ms(few)}, ${Number(options.entries).toLocaleString('en')} ${ms(many)}: ${(many / few).toFixed(2)} times (target 1.5)`,
  )
  const log = openLog(long)
  const commitTimes = async () => {
    const samples = []
    for (let count = 0; count < 1000; count++) {
      const startedAt = performance.now()
      log.commit([{ kind: 'append', entries: valuesOf(1) }])
      samples.push(performance.now() - startedAt)
      await turn()
    }
    return quantile(samples, 0.99)
  }
  const reads = Array.from({ length: 200 }, () => {
    const from = log.nextIndex - 1000
    const startedAt = performance.now()
    log.read(from, from + 1000)
    return performance.now() - startedAt
  })
  print(`Reading the newest 1,000 entries ${ms(quantile(reads, 0.5))}`)
  const before = await commitTimes()
  const startedAt = performance.now()
  log.commit([{ kind: 'trim', upTo: log.firstIndex + Math.min(1_000_000, Number(options.entries) / 2) }])
  const took = performance.now() - startedAt
  print(
    `Trimming 1,000,000 entries ${ms(took)} (target 5 ms); p99 of 1,000 commits before ${ms(before)}, behind it ${ms(await commitTimes())}`,
  )
  log.close()
}

const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'))
print(
  `holdfast ${version}, Node ${process.version}, ${availableParallelism()} cores (${cpus()[0]?.model}), file system 0x${statfsSync(home).type.toString(16)}` +
    `${slowerBy > 0 ? `, each flush ${slowerBy} µs longer` : ''}\n`,
)
try {
  const node = () =>
    benchNode(home, { seconds: Number(options.seconds), rounds: Number(options.rounds) / 2, print })
  const restart = () => benchRestart(home, { mebibytes: Number(options.mebibytes), print })
  const cluster = () => benchCluster(home, { print })
  const parts = { commits, group, server, length, node, restart, cluster }
  for (const part of options.part) {
    await parts[part]()
    print()
  }
} finally {
  rmSync(home, { recursive: true, force: true })
}
