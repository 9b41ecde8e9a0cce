// Makes each fault that an operator may meet, for real, on a node of its own, and prints which alert fires and after how many seconds.
// Run it when an alert or a metric has changed. Needs root on Linux, Debian's packages `prometheus` and `strace`, and four minutes:
//   npm run build && sudo node scripts/try-alerts.mjs [FAULT...]
// Prometheus scrapes and evaluates each second here. The rules are as shipped, with their `for:`.
import { execFileSync, spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'

const script = fileURLToPath(import.meta.url)
const portFrom = 9300
const writes = 'pwrite64,pwritev,pwritev2'

/** Here the node commits with `commit()`, which holds the event loop, and so the scrape. */
const hangOfCommit = 'a flush of commit() that hangs for 45 s'

/** Here the node is three members of a cluster, of which two stop. */
const lossOfMajority = 'a member without a majority'

/** Each gets the node: its mount `at`, its process, and `stop`, after which it is not started again. */
const faults = {
  'full disk': ({ at }) => void run('sh', '-c', `cat /dev/zero > ${at}/filler || true`),
  'one failed flush': async ({ child }) => {
    const tracer = inject(child, `${writes}:error=EIO:when=1`)
    await new Promise((resolve) =>
      tracer.stderr.on('data', (text) => String(text).includes('(INJECTED)') && resolve()),
    )
    tracer.kill()
  },
  'a disk that stays dead': ({ child }) =>
    void inject(child, `${writes},pread64,preadv,fsync,fdatasync:error=EIO`),
  'a flush that hangs for 45 s': hang,
  [hangOfCommit]: hang,
  'read-only remount': ({ at }) => {
    const device = run('findmnt', '-no', 'SOURCE', at).trim().replace('/dev/', '')
    writeFileSync(`/sys/fs/ext4/${device}/trigger_fs_error`, '1')
  },
  'deleted files': ({ at }) => rmSync(join(at, 'raft'), { recursive: true }),
  'flipped bits': ({ at }) => {
    const [oldest] = readdirSync(join(at, 'raft'))
      .filter((name) => name.startsWith('segment-'))
      .sort()
    run('dd', 'if=/dev/urandom', `of=${at}/raft/${oldest}`, 'bs=64k', 'seek=1', 'count=63', 'conv=notrunc')
  },
  'killed, and started again': ({ child }) => void child.kill('SIGKILL'),
  'killed four times': async (node) => {
    for (let time = 0; time < 4; time++, await sleep(10_000)) node.child.kill('SIGKILL')
  },
  'killed, and not started again': (node) => {
    node.stop = true
    node.child.kill('SIGKILL')
  },
  'a replica that cannot apply an entry': ({ child }) => void child.kill('SIGUSR2'),
  [lossOfMajority]: ({ child }) => void child.kill('SIGUSR2'),
  'snapshots that fail': ({ at }) =>
    void run('mount', '-t', 'tmpfs', '-o', 'size=4k', 'tmpfs', `${at}/raft/snapshots`),
}

/** They need nobody. */
const silent = ['killed, and started again']

async function hang({ at }) {
  run('fsfreeze', '-f', at)
  await sleep(45_000)
  run('fsfreeze', '-u', at)
}

function run(program, ...parameters) {
  return execFileSync(program, parameters, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] })
}

function inject({ pid }, what) {
  const calls = what.slice(0, what.indexOf(':'))
  const tracer = spawn('strace', ['-f', '-p', String(pid), '-e', `trace=${calls}`, '-e', `inject=${what}`])
  tracers.push(tracer)
  tracer.stderr.resume()
  return tracer
}

const tracers = []

/** A node that does what docs/embed.md says: after a failure it opens everything again, and it answers in any case. */
async function runNode(directory, port, fault) {
  const { RaftStorage } = await import('../dist/src/raft/index.js')
  const { encodeCommand, FileStateMachine, raftReplicatedLog, Replica } = await import(
    '../dist/src/kv/index.js'
  )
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
  const put = encodeCommand({ command: { kind: 'put', key: Buffer.from('key'), value } })
  for (;;) {
    const opened = []
    try {
      const raft = RaftStorage.open(join(directory, 'raft'), common)
      opened.push(raft)
      const snapshots = raft.snapshots
      const machine = new FileStateMachine(join(directory, 'state'), { ...common, snapshots })
      opened.push(machine)
      const policy = { snapshots: { entries: 50 }, keepEntries: 100 }
      const replica = await Replica.open(raftReplicatedLog(raft), machine, { ...common, ...policy })
      opened.push(replica)
      common.create = false
      for (;;) {
        const index = raft.log.lastIndex + 1
        const entry = { index, term: 1, kind: 'command', data: isPoisoned ? Buffer.from('?') : put }
        const changes = { hardState: { currentTerm: 1, votedFor: 1 }, entries: [entry] }
        if (fault === hangOfCommit) raft.saveSync(changes)
        else await raft.save(changes)
        const result = replica.result(entry)
        replica.committed(index)
        await result
        raft.log.entries(raft.log.firstIndex, raft.log.firstIndex + 1)
        await sleep(100)
      }
    } catch (error) {
      process.stderr.write(`${error.message}\n`)
    }
    for (const store of opened.reverse())
      await Promise.resolve(store)
        .then((one) => one.close())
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
    const home = join(directory, id)
    RaftStorage.open(home, { create: true }).close()
    return await openMember({ directory: home, id: Number(id), members, machine, observer })
  })
  const [, ...others] = await Promise.all(opened)
  process.on('SIGUSR2', () => {
    for (const member of others) void member.close()
  })
}

/** Returns the observer that it counts with. */
async function serveMetrics(port) {
  const { createMetrics } = await import('../dist/src/metrics/index.js')
  const { Registry } = await import('prom-client')
  const registry = new Registry()
  createServer(async (_request, response) => response.end(await registry.metrics())).listen(port)
  return createMetrics({ registry })
}

function startNode(node) {
  const log = join(node.home, 'stderr')
  node.child = spawn('sh', [
    '-c',
    `exec "$0" "$@" 2>>${log}`,
    process.execPath,
    script,
    '--node',
    node.at,
    String(node.port),
    node.fault,
  ])
  node.child.on('exit', () => node.stop || setTimeout(() => startNode(node), 1_000))
}

function createNode(home, fault, number) {
  const node = { fault, home: join(home, String(number)), port: portFrom + number, fired: new Map() }
  node.at = join(node.home, 'disk')
  mkdirSync(node.at, { recursive: true })
  run('truncate', '-s', '128M', `${node.home}/image`)
  run('mkfs.ext4', '-q', `${node.home}/image`)
  run('mount', '-o', 'loop,errors=remount-ro', `${node.home}/image`, node.at)
  startNode(node)
  return node
}

function startPrometheus(home, nodes) {
  const targets = nodes.map(({ port, fault }) => ({ targets: [`127.0.0.1:${port}`], labels: { fault } }))
  const config = {
    global: { scrape_interval: '1s', scrape_timeout: '1s', evaluation_interval: '1s' },
    rule_files: [fileURLToPath(new URL('../monitoring/holdfast.rules.yml', import.meta.url))],
    scrape_configs: [{ job_name: 'node', static_configs: targets }],
  }
  writeFileSync(join(home, 'prometheus.yml'), JSON.stringify(config))
  const address = `127.0.0.1:${portFrom - 1}`
  const options = [`--config.file=${home}/prometheus.yml`, `--storage.tsdb.path=${home}/data`]
  return {
    address,
    child: spawn('prometheus', [...options, `--web.listen-address=${address}`], { stdio: 'ignore' }),
  }
}

/** Notes for each node which alerts fire, and how long after the fault. */
async function noteAlerts(address, nodes) {
  const { data } = await (await fetch(`http://${address}/api/v1/alerts`)).json()
  for (const { state, labels } of data.alerts) {
    const node = nodes.find(({ fault }) => fault === labels.fault)
    const what = [labels.alertname, labels.store ?? labels.op, labels.reason].filter(Boolean).join(' ')
    if (state !== 'firing' || node.fired.has(what)) continue
    node.fired.set(
      what,
      node.brokenAt === undefined ? 'before' : Math.round((Date.now() - node.brokenAt) / 1000),
    )
  }
}

async function watch(address, nodes, seconds) {
  for (const end = Date.now() + seconds * 1000; Date.now() < end; await sleep(500))
    await noteAlerts(address, nodes)
}

async function main(wanted) {
  const home = mkdtempSync(join(tmpdir(), 'holdfast-alerts-'))
  const nodes = []
  let prometheus
  try {
    for (const fault of wanted) nodes.push(createNode(home, fault, nodes.length))
    prometheus = startPrometheus(home, nodes)
    await sleep(20_000)
    await watch(prometheus.address, nodes, 10)
    for (const node of nodes) {
      node.brokenAt = Date.now()
      Promise.resolve(faults[node.fault](node)).catch((error) =>
        process.stderr.write(`${node.fault}: ${error.message}\n`),
      )
    }
    await watch(prometheus.address, nodes, 120)
    process.stdout.write('| fault | alerts, and seconds until they fired |\n| --- | --- |\n')
    for (const { fault, fired } of nodes) {
      const alerts = [...fired].map(([alert, seconds]) => `${alert}: ${seconds}`).join('; ')
      process.stdout.write(`| ${fault} | ${alerts || 'none'} |\n`)
      if ((alerts === '') !== silent.includes(fault)) process.exitCode = 1
    }
  } finally {
    for (const tracer of tracers) tracer.kill()
    for (const node of nodes) {
      node.stop = true
      node.child.kill('SIGKILL')
    }
    prometheus?.child.kill()
    await sleep(1_000)
    for (const { at } of nodes) run('umount', '-l', '-R', at)
    if (process.env.KEEP === undefined) rmSync(home, { recursive: true })
  }
}

const [first, ...others] = process.argv.slice(2)
if (first === '--node' && others[2] === lossOfMajority) await runMembers(others[0], Number(others[1]))
else if (first === '--node') await runNode(others[0], Number(others[1]), others[2])
else await main(first === undefined ? Object.keys(faults) : [first, ...others])
