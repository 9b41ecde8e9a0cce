import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { backup } from '../../../cluster/dist/src/cli/backup.js'
import { encodeMessage } from '../../../cluster/dist/src/context/message.js'
import { encodePeerReport, reportVersions } from '../../../cluster/dist/src/context/peer-report.js'
import { encodeRaftMessage, raftMessageTypes } from '../../../cluster/dist/src/engines/raft-message.js'
import { openKeyValue, openMember } from '../../../cluster/dist/src/index.js'
import { encodeControl } from '../../../cluster/dist/src/paxos/control.js'
import { encodePacket } from '../../../cluster/dist/src/paxos/packet.js'
import { encodeEnvelope, stampEnvelope } from '../../../cluster/dist/src/replica/envelope.js'
import { encodeHandshake } from '../../../cluster/dist/src/tcp/handshake.js'
import { openLog } from '../../../dist/src/api/holdfast.js'
import { MemoryNetwork } from '../../../dist/src/api/internal/simulation.js'
import { LmdbEnvironment, openLmdbLogIn, removeLmdbLog } from '../../../dist/src/api/lmdb.js'
import { PaxosStorage } from '../../../dist/src/api/paxos.js'
import { RaftStorage } from '../../../dist/src/api/raft.js'
import { openLmdbLog } from '../../../dist/src/storage/log/lmdb-log/index.js'

function recordLog(log) {
  for (let index = 0; index < 100; index++) {
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(100, index === 50 ? 'stale' : index)] }])
    if (index === 50) log.writeSync([{ kind: 'replaceSuffix', from: 50, entries: [Buffer.alloc(100, 50)] }])
  }
  log.writeSync([
    { kind: 'trim', upTo: 10 },
    { kind: 'setMeta', key: 'small', value: Buffer.from('vote') },
    { kind: 'setMeta', key: 'large', value: Buffer.alloc(5000, 'large') },
  ])
  log.close()
}

/** A long truncation leaves stale entries, whose end the bounds record. */
function recordTruncatedLog(log) {
  log.writeSync([{ kind: 'append', entries: Array.from({ length: 100 }, (_, index) => Buffer.of(index)) }])
  log.writeSync([{ kind: 'replaceSuffix', from: 2, entries: [] }])
  log.close()
}

/** Has each kind of database, an entry of several chunks, and garbage that awaits the collector. */
function recordEnvironment() {
  const create = { create: true }
  const environment = LmdbEnvironment.open('lmdb-environment', create)
  const settings = environment.openDatabase('settings', create)
  environment.transact(() => settings.put(Buffer.from('mode'), Buffer.from('fast')))
  const storage = new PaxosStorage({ log: openLmdbLogIn(environment, 'paxos', create) })
  const ballot = { configId: 1, n: 2, priority: 3, pid: 4 }
  storage.writeAtomically([
    { kind: 'setPromise', ballot },
    { kind: 'setAcceptedRound', ballot },
    { kind: 'appendEntries', entries: ['trimmed', 'large'.repeat(2000)] },
    { kind: 'setStopsign', stopsign: { nextConfig: { configurationId: 2, nodes: [1, 2] } } },
    { kind: 'setDecidedIdx', index: 2 },
    { kind: 'setSnapshot', snapshot: 'snapshot' },
    { kind: 'setCompactedIdx', index: 1 },
    { kind: 'trim', upTo: 1 },
  ])
  storage.close()
  recordLog(openLmdbLogIn(environment, 'removed', create))
  removeLmdbLog(environment, 'removed')
  environment.close()
}

function recordEntryKinds(storage) {
  const data = Buffer.from('data')
  const entries = [
    { kind: 'command', data },
    { kind: 'noop', data },
    { kind: 'config', data },
    { kind: 'noop' },
  ]
  storage.saveSync({
    hardState: { currentTerm: 1, votedFor: 1 },
    entries: entries.map((entry, at) => ({ ...entry, index: at + 1, term: 1 })),
  })
  storage.close()
}

async function recordKeyValue(backend) {
  const transport = new MemoryNetwork().transport()
  const member = { directory: `raft-${backend}`, id: 1, members: { 1: 'a:1' } }
  openLog(member.directory, { create: true }).close()
  const kv = await openKeyValue({ ...member, backend, transport, clock: 'uptime' })
  await kv.put('in-snapshot', 'a', { idempotencyKey: 'first' })
  await kv.put('deleted', 'b')
  await kv.put('expiring', 'c', { ttlMs: 3_600_000 })
  await kv.member.snapshot()
  await kv.store.checkpoint()
  await kv.delete('deleted')
  await kv.compareAndSwap('in-log', null, 'd')
  await kv.touch('expiring', 7_200_000)
  await kv.close()
}

/** Uses a copy, because the recorded member must keep entries after its last snapshot. */
async function recordBackup() {
  cpSync('raft-file', 'copy', { recursive: true })
  const transport = new MemoryNetwork().transport()
  const kv = await openKeyValue({
    directory: 'copy',
    id: 1,
    members: { 1: 'a:1' },
    transport,
    clock: 'uptime',
  })
  await backup('copy', 'backup', {})
  await kv.close()
  rmSync('copy', { recursive: true })
}

async function recordPaxos() {
  const network = new MemoryNetwork()
  const open = (id) => {
    const [directory, commands] = [`paxos-${id}`, []]
    openLog(directory, { create: true }).close()
    const machine = {
      apply: (command) => commands.push(command),
      save: () => [Buffer.from(JSON.stringify(commands))],
      load: () => Promise.reject(new Error('a new member has no snapshot')),
    }
    return openMember({
      protocol: 'paxos',
      directory,
      id,
      members: { 1: 'a:1', 2: 'b:1' },
      machine,
      transport: network.transport(),
    })
  }
  const members = await Promise.all([1, 2].map(open))
  await members[0].propose('in-snapshot')
  await members[0].snapshot()
  await members[0].propose({ in: ['log', 1.5] })
  await Promise.all(members.map((member) => member.close()))
}

/** Gives each field a different value, so that a change of their order is noticed. */
const numbered = (names) => Object.fromEntries(names.split(' ').map((name, at) => [name, at + 1]))

function recordWire() {
  const payload = Buffer.from('payload')
  const samples = []
  const add = (format, value, encode) =>
    samples.push({ format, value, hex: Buffer.from(encode(value)).toString('hex') })
  const hello = {
    cluster: 'c',
    address: 'a:1',
    processId: 'p',
    ...numbered('from to snapshotBytes'),
  }
  add('hello', hello, encodeHandshake)
  add('reply', { processId: 'p', received: 7 }, encodeHandshake)
  const report = {
    ...numbered('storageId starts startTerm membershipIndex applied appliedTerm ping pong'),
    ...reportVersions,
    protocol: 'paxos',
    clock: 'wall',
    wallTime: 11,
    checksums: [{ index: 12, checksum: '0123456789abcdef' }],
    isRepairing: false,
    runIds: [9],
    startIndexes: [10],
    addresses: { 2: 'b:1' },
    clusterId: 'c',
    isAvailable: true,
    wantsReply: false,
    standing: 'voter',
    record: numbered('storageId starts runId applied ackedTerm ackedIndex'),
  }
  add('report', report, encodePeerReport)
  for (const kind of ['engine', 'proposal', 'report', 'transfer', 'snapshot', 'control', 'repair'])
    add('message', { kind, runId: 2 ** 40 + 1, body: payload }, encodeMessage)
  const packet = numbered('configurationId senderEpoch receiverEpoch sequence acknowledged')
  for (const kind of ['status', 'heartbeat', 'fragment', 'paxos', 'behind'])
    add('packet', { kind, ...packet, payload }, (value) =>
      Buffer.concat(encodePacket({ ...value, chunks: [payload] })),
    )
  const raft = { ...numbered('logTerm index commit rejectHint context'), term: 9, isRejected: true }
  const entries = [{ index: 3, term: 8, kind: 'config', data: payload }]
  const members = { voters: [1, 2], learners: [3] }
  for (const message of [
    { type: raftMessageTypes.append, ...raft, entries },
    { type: raftMessageTypes.snapshot, ...raft, entries: [], members },
  ])
    add('raft', message, (value) => Buffer.concat(encodeRaftMessage(value)))
  const position = { ...numbered('configurationId firstIndex decidedIndex term'), isLeader: true }
  const ballot = numbered('configId n priority pid')
  for (const control of [
    { kind: 'position', position },
    { kind: 'fetch', from: 7, maxBytes: 1024 },
    { kind: 'piece', piece: { from: 7, entries: [payload], ballot, endsConfiguration: true }, position },
    { kind: 'wait' },
    { kind: 'snapshot', origin: { startIndex: 7, ballot } },
    { kind: 'campaign', term: 7 },
  ])
    add('control', control, encodeControl)
  const header = numbered(
    'time minVersion agreedVersion maxVersion member session ackedBelow sequence baseIndex',
  )
  const proposals = [{ payload }, { payload, key: '0123456789abcdef' }]
  add('envelope', { ...header, isConfig: false, proposals }, (envelope) => {
    const bytes = encodeEnvelope(envelope)
    stampEnvelope(bytes, envelope)
    return bytes
  })
  writeFileSync('wire.json', JSON.stringify(samples))
}

const [name] = process.argv.slice(2)
if (name === undefined) throw new Error('Usage: node test/package/formats/record.mjs NAME')
const root = mkdtempSync(join(tmpdir(), 'holdfast-formats-'))
process.chdir(root)
try {
  recordLog(openLog('log', { create: true, segmentBytes: 4096 }))
  recordLog(openLmdbLog('lmdb-log', { create: true }))
  recordTruncatedLog(openLmdbLog('truncated-lmdb-log', { create: true }))
  recordEnvironment()
  recordEntryKinds(RaftStorage.open('entry-kinds', { create: true }))
  await recordKeyValue('file')
  await recordKeyValue('lmdb')
  await recordBackup()
  await recordPaxos()
  recordWire()
  const paths = readdirSync('.', { recursive: true }).filter((path) => !path.endsWith('lock.mdb'))
  const files = paths
    .sort()
    .map((path) => [path, statSync(path).isFile() ? readFileSync(path, 'base64') : null])
  // Never overwrite a fixture: it represents the data that a released version wrote.
  writeFileSync(join(import.meta.dirname, `fixtures/${name}.json.gz`), gzipSync(JSON.stringify(files)), {
    flag: 'wx',
  })
} finally {
  rmSync(root, { recursive: true })
}
