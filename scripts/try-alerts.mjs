// Injects real faults, each into its own node, and prints which alerts fire and after how many seconds. Run
// it after changing an alert or a metric. It takes four minutes, and requires root on Linux and the Debian
// packages `prometheus` and `strace`:
//   npm run build && sudo node scripts/try-alerts.mjs [FAULT...]
// Prometheus scrapes and evaluates every second, using the shipped rules with their `for:` delays.
import { execFileSync, spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { alertedAsExpected } from './alert-verdict.mjs'

const script = fileURLToPath(import.meta.url)
const firstPort = 9300
const writes = 'pwrite64,pwritev,pwritev2'

/** In this scenario the node commits synchronously, which blocks the event loop and therefore the scrape. */
const syncCommitHang = 'synchronous flush hangs for 45 s'

/** In this scenario the process runs three cluster members, and two of them stop. */
const quorumLoss = 'quorum loss'

/**
 * Fault injectors. Each receives a node with its `mountPoint` and `child` process. Setting `node.stop`
 * prevents the automatic restart.
 */
const faults = {
  'full disk': ({ mountPoint }) => void run('sh', '-c', `cat /dev/zero > ${mountPoint}/filler || true`),
  'one failed flush': async ({ child }) => {
    const tracer = inject(child, `${writes}:error=EIO:when=1`)
    await new Promise((resolve) =>
      tracer.stderr.on('data', (text) => String(text).includes('(INJECTED)') && resolve()),
    )
    tracer.kill()
  },
  'permanent disk failure': ({ child }) =>
    void inject(child, `${writes},pread64,preadv,fsync,fdatasync:error=EIO`),
  'flush hangs for 45 s': hang,
  [syncCommitHang]: hang,
  'read-only remount': ({ mountPoint }) => {
    const device = run('findmnt', '-no', 'SOURCE', mountPoint).trim().replace('/dev/', '')
    writeFileSync(`/sys/fs/ext4/${device}/trigger_fs_error`, '1')
  },
  'deleted files': ({ mountPoint }) => rmSync(join(mountPoint, 'raft'), { recursive: true }),
  'flipped bits': ({ mountPoint }) => {
    const [oldest] = readdirSync(join(mountPoint, 'raft'))
      .filter((name) => name.startsWith('segment-'))
      .sort()
    run(
      'dd',
      'if=/dev/urandom',
      `of=${mountPoint}/raft/${oldest}`,
      'bs=64k',
      'seek=1',
      'count=63',
      'conv=notrunc',
    )
  },
  'killed and restarted': ({ child }) => void child.kill('SIGKILL'),
  'killed four times': async (node) => {
    for (let time = 0; time < 4; time++, await sleep(10_000)) node.child.kill('SIGKILL')
  },
  'killed and not restarted': (node) => {
    node.stop = true
    node.child.kill('SIGKILL')
  },
  'apply failure': ({ child }) => void child.kill('SIGUSR2'),
  [quorumLoss]: ({ child }) => void child.kill('SIGUSR2'),
  'snapshot failure': ({ mountPoint }) =>
    void run('mount', '-t', 'tmpfs', '-o', 'size=4k', 'tmpfs', `${mountPoint}/raft/snapshots`),
}

/** Faults that need no operator action, and must not fire an alert. */
const silent = ['killed and restarted']

async function hang({ mountPoint }) {
  run('fsfreeze', '-f', mountPoint)
  await sleep(45_000)
  run('fsfreeze', '-u', mountPoint)
}

function run(program, ...parameters) {
  return execFileSync(program, parameters, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] })
}

function inject({ pid }, spec) {
  const calls = spec.slice(0, spec.indexOf(':'))
  const tracer = spawn('strace', ['-f', '-p', String(pid), '-e', `trace=${calls}`, '-e', `inject=${spec}`])
  tracers.push(tracer)
  tracer.stderr.resume()
  return tracer
}

const tracers = []

/**
 * Runs a node that follows docs/embed.md: it reopens its stores after a failure, and keeps serving metrics.
 */
async function runNode(directory, port, fault) {
  const { RaftStorage } = await import('../dist/src/raft/index.js')
  const { FileStateMachine } = await import('../dist/src/kv/index.js')
  const { openSoleLeader } = await import('./sole-leader.mjs')
  const common = {
    name: 'node',
    observer: await serveMetrics(port),
    create: !readdirSync(directory).includes('raft'),
  }
  let isPoisoned = false
  process.on('SIGUSR2', () => {
    isPoisoned = true
  })
  const value = Buffer.alloc(100_000)
  const put = { kind: 'put', key: Buffer.from('key'), value }
  for (;;) {
    const opened = []
    try {
      const raft = RaftStorage.open(join(directory, 'raft'), common)
      opened.push(raft)
      const replica = await openSoleLeader(raft, {
        machine: new FileStateMachine(join(directory, 'state'), common),
        observer: common.observer,
        snapshotAfterBytes: 100 * value.length,
        timeoutMs: 60_000,
        shouldBlock: () => fault === syncCommitHang,
      })
      const ticking = setInterval(() => replica.tick(), 100)
      opened.push(replica, { close: () => clearInterval(ticking) })
      common.create = false
      for (;;) {
        const index = raft.log.lastIndex + 1
        if (isPoisoned)
          raft.saveSync({ entries: [{ index, term: 1, kind: 'command', data: Uint8Array.of(0) }] })
        await replica.propose(put)
        // An on-disk machine writes snapshots only on demand. The replica reports a failure to the observer.
        if (index % 50 === 0) await Promise.allSettled([replica.takeSnapshot()])
        raft.log.entries(raft.log.firstIndex, raft.log.firstIndex + 1)
        await sleep(100)
      }
    } catch (error) {
      process.stderr.write(`${error.message}\n`)
    }
    for (const store of opened.reverse())
      await Promise.resolve(store)
        .then((open) => open.close())
        .catch(() => undefined)
    await sleep(1_000)
  }
}

async function runMembers(directory, port) {
  const { openMember } = await import('../dist/src/cluster/index.js')
  const { RaftStorage } = await import('../dist/src/raft/index.js')
  const observer = await serveMetrics(port)
  const members = Object.fromEntries([1, 2, 3].map((id) => [id, `127.0.0.1:${port + 100 * id}`]))
  const machine = { apply: () => undefined, save: () => [], load: async () => undefined }
  const opened = Object.keys(members).map(async (id) => {
    const workDirectory = join(directory, id)
    RaftStorage.open(workDirectory, { create: true }).close()
    return await openMember({ directory: workDirectory, id: Number(id), members, machine, observer })
  })
  const [, ...others] = await Promise.all(opened)
  process.on('SIGUSR2', () => {
    for (const member of others) void member.close()
  })
}

/** Serves metrics on `port`, and returns the observer that updates them. */
async function serveMetrics(port) {
  const { createMetrics } = await import('../dist/src/metrics/index.js')
  const { Registry } = await import('prom-client')
  const registry = new Registry()
  createServer(async (_request, response) => response.end(await registry.metrics())).listen(port)
  return createMetrics({ registry })
}

function startNode(node) {
  const log = join(node.workDirectory, 'stderr')
  node.child = spawn('sh', [
    '-c',
    `exec "$0" "$@" 2>>${log}`,
    process.execPath,
    script,
    '--node',
    node.mountPoint,
    String(node.port),
    node.fault,
  ])
  node.child.on('exit', () => node.stop || setTimeout(() => startNode(node), 1_000))
}

function createNode(workDirectory, fault, number) {
  const node = {
    fault,
    workDirectory: join(workDirectory, String(number)),
    port: firstPort + number,
    fired: new Map(),
  }
  node.mountPoint = join(node.workDirectory, 'disk')
  mkdirSync(node.mountPoint, { recursive: true })
  run('truncate', '-s', '128M', `${node.workDirectory}/image`)
  run('mkfs.ext4', '-q', `${node.workDirectory}/image`)
  run('mount', '-o', 'loop,errors=remount-ro', `${node.workDirectory}/image`, node.mountPoint)
  startNode(node)
  return node
}

function startPrometheus(workDirectory, nodes) {
  const targets = nodes.map(({ port, fault }) => ({ targets: [`127.0.0.1:${port}`], labels: { fault } }))
  const config = {
    global: { scrape_interval: '1s', scrape_timeout: '1s', evaluation_interval: '1s' },
    rule_files: [fileURLToPath(new URL('../monitoring/holdfast.rules.yml', import.meta.url))],
    scrape_configs: [{ job_name: 'node', static_configs: targets }],
  }
  writeFileSync(join(workDirectory, 'prometheus.yml'), JSON.stringify(config))
  const address = `127.0.0.1:${firstPort - 1}`
  const options = [
    `--config.file=${workDirectory}/prometheus.yml`,
    `--storage.tsdb.path=${workDirectory}/data`,
  ]
  return {
    address,
    child: spawn('prometheus', [...options, `--web.listen-address=${address}`], { stdio: 'ignore' }),
  }
}

/** Records each newly firing alert, with the seconds since its node's fault. */
async function recordAlerts(address, nodes) {
  const { data } = await (await fetch(`http://${address}/api/v1/alerts`)).json()
  for (const { state, labels } of data.alerts) {
    const node = nodes.find(({ fault }) => fault === labels.fault)
    const alert = [labels.alertname, labels.store ?? labels.op, labels.reason].filter(Boolean).join(' ')
    if (state !== 'firing' || node.fired.has(alert)) continue
    node.fired.set(
      alert,
      node.injectedAt === undefined ? 'before' : Math.round((Date.now() - node.injectedAt) / 1000),
    )
  }
}

async function watch(address, nodes, seconds) {
  for (const end = Date.now() + seconds * 1000; Date.now() < end; await sleep(500))
    await recordAlerts(address, nodes)
}

async function main(selectedFaults) {
  const workDirectory = mkdtempSync(join(tmpdir(), 'holdfast-alerts-'))
  const nodes = []
  let prometheus
  try {
    for (const fault of selectedFaults) nodes.push(createNode(workDirectory, fault, nodes.length))
    prometheus = startPrometheus(workDirectory, nodes)
    await sleep(20_000)
    await watch(prometheus.address, nodes, 10)
    for (const node of nodes) {
      node.injectedAt = Date.now()
      Promise.resolve(faults[node.fault](node)).catch((error) =>
        process.stderr.write(`${node.fault}: ${error.message}\n`),
      )
    }
    await watch(prometheus.address, nodes, 120)
    process.stdout.write('| fault | alerts, and seconds until they fired |\n| --- | --- |\n')
    for (const { fault, fired } of nodes) {
      const alerts = [...fired].map(([alert, seconds]) => `${alert}: ${seconds}`).join('; ')
      process.stdout.write(`| ${fault} | ${alerts || 'none'} |\n`)
      if (!alertedAsExpected(fired, silent.includes(fault))) process.exitCode = 1
    }
  } finally {
    for (const tracer of tracers) tracer.kill()
    for (const node of nodes) {
      node.stop = true
      node.child.kill('SIGKILL')
    }
    prometheus?.child.kill()
    await sleep(1_000)
    for (const { mountPoint } of nodes) run('umount', '-l', '-R', mountPoint)
    if (process.env.KEEP === undefined) rmSync(workDirectory, { recursive: true })
  }
}

const [first, ...others] = process.argv.slice(2)
if (first === '--node' && others[2] === quorumLoss) await runMembers(others[0], Number(others[1]))
else if (first === '--node') await runNode(others[0], Number(others[1]), others[2])
else await main(first === undefined ? Object.keys(faults) : [first, ...others])
