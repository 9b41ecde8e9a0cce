// Compares replicated puts in Holdfast and etcd, in alternating rounds on the same disk.
//
// Each member is a process. Holdfast's clients call `propose` in the leader's process, as an application
// would. etcd is driven by its own Go benchmark tool, over gRPC to the leader.
import { execFileSync, fork, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { RaftStorage } from '../../dist/src/raft/index.js'
import { quantileOf } from './statistics.mjs'

/** The number of one-second rounds. */
const rounds = 8
/** Warm-up phases as [clients, seconds]. JIT compilation takes longer to settle with a single client. */
const warmUps = [
  [64, 5],
  [1, 25],
]
const valueBytes = 100
const sizes = [1, 3]
const clientCounts = [1, 64, 1000]

export async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const ports = servers.map((server) => server.address().port)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return ports
}

async function request(child, message) {
  child.send(message)
  const [reply] = await once(child, 'message')
  return reply
}

async function startHoldfast(root, size) {
  const ports = await freePorts(size)
  const members = Object.fromEntries(ports.map((port, at) => [at + 1, `127.0.0.1:${port}`]))
  const script = fileURLToPath(new URL('cluster-member.mjs', import.meta.url))
  const children = Object.keys(members).map((id) => {
    const directory = join(root, `holdfast-${size}-${id}`)
    RaftStorage.open(directory, { create: true }).close()
    return fork(script, [id, directory, JSON.stringify(members)])
  })
  await Promise.all(children.map((child) => once(child, 'message')))
  let leader
  while (leader === undefined) {
    await sleep(100)
    for (const child of children) if ((await request(child, 'role')) === 'leader') leader = child
  }
  const measure = (clients, seconds) => request(leader, { clients, seconds, valueBytes })
  return {
    async measure(clients, seconds) {
      // Warm up briefly, to match the calibration run that precedes each etcd measurement.
      await measure(clients, 0.3)
      return await measure(clients, seconds)
    },
    async close() {
      for (const child of children) child.disconnect()
      await Promise.all(children.map((child) => once(child, 'exit')))
    },
  }
}

/** Builds etcd's benchmark tool and returns its path. Go's build cache makes later runs fast. */
function buildEtcdClient(root) {
  const cwd = join(root, 'etcd-client')
  const client = join(cwd, 'benchmark')
  if (existsSync(client)) return client
  mkdirSync(cwd)
  const go = (...args) => execFileSync('go', args, { cwd, stdio: 'pipe' })
  go('mod', 'init', 'bench')
  go('get', 'go.etcd.io/etcd/v3/tools/benchmark@v3.5.21')
  go('build', '-o', client, 'go.etcd.io/etcd/v3/tools/benchmark')
  return client
}

async function startEtcd(root, size) {
  execFileSync('etcd', ['--version'])
  const client = buildEtcdClient(root)
  const ports = await freePorts(2 * size)
  const urls = ports.map((port) => `http://127.0.0.1:${port}`)
  const cluster = urls.slice(size).map((url, at) => `member-${at}=${url}`)
  const children = cluster.map((_, at) => {
    const [clientUrl, peerUrl] = [urls[at], urls[size + at]]
    const args = [
      ...['--name', `member-${at}`, '--data-dir', join(root, `etcd-${size}-${at}`), '--log-level', 'error'],
      ...['--listen-client-urls', clientUrl, '--advertise-client-urls', clientUrl],
      ...['--listen-peer-urls', peerUrl, '--initial-advertise-peer-urls', peerUrl],
      ...['--initial-cluster', cluster.join(), '--logger', 'zap'],
    ]
    return spawn('etcd', args, { stdio: 'ignore' })
  })
  const endpoints = ports.slice(0, size).map((port) => `127.0.0.1:${port}`)
  const put = (clients, total) => {
    const args = [
      ...['--endpoints', endpoints.join(), '--target-leader'],
      ...['--clients', clients, '--conns', Math.min(clients, 100), 'put', '--total', total],
      ...['--key-size', 10, '--val-size', valueBytes, '--sequential-keys', '--key-space-size', 100_000],
    ]
    const output = execFileSync(client, args.map(String), {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    const number = (pattern) => Number(pattern.exec(output)?.[1])
    return {
      perSecond: number(/Requests\/sec:\s+([\d.]+)/),
      p50: 1000 * number(/50% in ([\d.]+) secs/),
      p99: 1000 * number(/99% in ([\d.]+) secs/),
    }
  }
  // Wait for the first election, which takes about a second.
  await sleep(3000)
  return {
    /** Calibrates with a short run first, because the tool takes a request count instead of a duration. */
    measure: (clients, seconds) =>
      put(clients, Math.ceil(seconds * put(clients, 10 * clients + 300).perSecond)),
    async close() {
      for (const child of children) child.kill()
      await Promise.all(children.map((child) => once(child, 'exit')))
    },
  }
}

/** Prints results for 100-byte puts with 1, 64 and 1,000 clients. Reports and skips unavailable systems. */
export async function benchCluster(root, { print }) {
  print('| members | clients | | puts/s | p50 | p99 |\n| --- | --- | --- | --- | --- | --- |')
  for (const size of sizes) {
    const clusters = new Map()
    for (const [name, start] of Object.entries({ holdfast: startHoldfast, etcd: startEtcd }))
      try {
        clusters.set(name, await start(root, size))
      } catch (error) {
        process.stderr.write(`Skipping ${name}: ${error.message}\n`)
      }
    for (const warmUp of warmUps)
      await Promise.all(Array.from(clusters.values(), (cluster) => cluster.measure(...warmUp)))
    for (const clients of clientCounts) {
      const samples = new Map(Array.from(clusters.keys(), (name) => [name, []]))
      for (let round = 0; round < rounds; round++)
        for (const [name, cluster] of clusters) samples.get(name).push(await cluster.measure(clients, 1))
      for (const [name, measured] of samples) {
        const median = (metric) =>
          quantileOf(
            measured.map((sample) => sample[metric]),
            0.5,
          )
        const cells = [size, clients, name, Math.round(median('perSecond')).toLocaleString('en')]
        print(
          `| ${[...cells, ...['p50', 'p99'].map((metric) => `${median(metric).toFixed(2)} ms`)].join(' | ')} |`,
        )
      }
    }
    for (const cluster of clusters.values()) await cluster.close()
  }
}
