/**
 * Records the fixture of a release: `npm run build:all && node test/package/formats/record.ts VERSION`.
 */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, sep } from 'node:path'
import { gzipSync } from 'node:zlib'
import { type LogStore, openLog, openSharedLog, removeSharedLog, SharedJournal } from 'holdfast'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import { FileStateMachine, type KeyValueStore, LmdbStateMachine } from 'holdfast/kv'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn, removeLmdbLog } from 'holdfast/lmdb'
import { Acceptor, PaxosStorage } from 'holdfast/paxos'
import { RaftStorage, SnapshotStore } from 'holdfast/raft'
import { Applier } from 'holdfast/state-machine'
import { backup } from '../../../cluster/src/cli/backup.ts'
import { encodeMessage } from '../../../cluster/src/context/message.ts'
import { encodePeerReport, reportVersions } from '../../../cluster/src/context/peer-report.ts'
import { encodeRaftMessage, raftMessageTypes } from '../../../cluster/src/engines/raft-message.ts'
import { openKeyValue, openMember } from '../../../cluster/src/index.ts'
import { encodeControl } from '../../../cluster/src/paxos/control.ts'
import { encodePacket } from '../../../cluster/src/paxos/packet.ts'
import { encodeEnvelope, stampEnvelope } from '../../../cluster/src/replica/envelope.ts'
import { encodeHandshake } from '../../../cluster/src/tcp/handshake.ts'

const create = { create: true }
const snapshotMeta = {
  index: 5,
  term: 2,
  membership: Buffer.from('members'),
  control: Buffer.from('control'),
}

function recordLog(log: LogStore): void {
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
function recordTruncatedLog(log: LogStore): void {
  log.writeSync([{ kind: 'append', entries: Array.from({ length: 100 }, (_, index) => Buffer.of(index)) }])
  log.writeSync([{ kind: 'replaceSuffix', from: 2, entries: [] }])
  log.close()
}

/** Has each kind of database, an entry of several chunks, and garbage that awaits the collector. */
function recordEnvironment(): void {
  const environment = LmdbEnvironment.open('lmdb-environment', create)
  const settings = environment.openDatabase('settings', create)
  environment.transact(() => settings?.put(Buffer.from('mode'), Buffer.from('fast')))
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

function recordSharedJournal(): void {
  const journal = SharedJournal.open('shared-journal', { create: true, segmentBytes: 16_384 })
  const open = (name: string) => openSharedLog(journal, name, create)
  const [busy, quiet] = [open('busy'), open('quiet')]
  quiet.writeSync([
    { kind: 'setMeta', key: 'small', value: Buffer.from('vote') },
    { kind: 'setMeta', key: 'large', value: Buffer.alloc(5000, 'large') },
  ])
  // Most entries of the quiet log end up as copies. Each has replaced a stale one.
  for (let index = 0; index < 20; index++) {
    quiet.writeSync([{ kind: 'append', entries: [Buffer.from('stale')] }])
    quiet.writeSync([{ kind: 'replaceSuffix', from: index, entries: [Buffer.from(`entry ${index}`)] }])
    busy.writeSync([
      { kind: 'trim', upTo: index },
      { kind: 'append', entries: [Buffer.alloc(9000, index)] },
    ])
  }
  // The tail has each kind of record.
  open('removed').close()
  removeSharedLog(journal, 'removed')
  journal.close()
}

/** The data of the snapshot is the ID of the log, so that a test can tell whether the log still has the same one. */
async function recordSnapshot(storage: RaftStorage): Promise<void> {
  const snapshot = await storage.snapshots.write(snapshotMeta, Buffer.from(storage.logStore.id))
  await storage.save({ hardState: { currentTerm: 2, votedFor: 1 }, snapshot })
  storage.close()
}

/** Each backend derives the ID of a log in its own way. A snapshot without a log has format version 2. */
async function recordSnapshots(): Promise<void> {
  await recordSnapshot(RaftStorage.open('journal-with-snapshot', create))

  using journal = SharedJournal.open('shared-journal-with-snapshot', { create: true, segmentBytes: 16_384 })
  // The other logs raise the number in the ID above 9, so that a change of its base is noticed.
  for (let other = 0; other < 10; other++) openSharedLog(journal, `other-${other}`, create).close()
  await recordSnapshot(RaftStorage.openShared(journal, 'group', create))

  using environment = LmdbEnvironment.open('lmdb-with-snapshot', create)
  for (let other = 0; other < 10; other++) openLmdbLogIn(environment, `other-${other}`, create).close()
  const log = openLmdbLogIn(environment, 'log', create)
  await recordSnapshot(
    new RaftStorage({ log, snapshots: SnapshotStore.open('lmdb-with-snapshot/snapshots') }),
  )

  using snapshots = SnapshotStore.open('snapshot-without-log')
  await snapshots.write(snapshotMeta, Buffer.from('data'))
}

function recordEntryKinds(storage: RaftStorage): void {
  const data = Buffer.from('data')
  const entries = [
    { kind: 'command', data },
    { kind: 'noop', data },
    { kind: 'config', data },
    { kind: 'noop' },
  ] as const
  storage.saveSync({
    hardState: { currentTerm: 1, votedFor: 1 },
    entries: entries.map((entry, at) => ({ ...entry, index: at + 1, term: 1 })),
  })
  storage.close()
}

/** The fields in the header of the snapshot all differ, so that a change of their order is noticed. */
async function recordApplier(): Promise<void> {
  const storage = RaftStorage.open('applier', create)
  const { applier } = await Applier.open(storage, new FileStateMachine(storage))
  const members = Buffer.from('members')
  const put = (key: string, time: number) =>
    applier.encode({ kind: 'put', key: Buffer.from(key), value: Buffer.from(`at ${time}`) }, { time }).data
  await storage.save({
    hardState: { currentTerm: 7, votedFor: 1 },
    entries: [
      { index: 1, term: 7, kind: 'noop' },
      { index: 2, term: 7, kind: 'config', data: members },
      { index: 3, term: 7, kind: 'command', data: put('in-snapshot', 1000) },
      { index: 4, term: 7, kind: 'command', data: put('in-log', 2000) },
    ],
  })
  await applier.apply({ index: 3, term: 7 })
  await applier.compact({ membership: { index: 2, bytes: members }, keepPrevious: false })
  await applier.close()
}

/** In both stores, the snapshot in the log covers something else than the entries that have been trimmed. */
async function recordPaxosSnapshots(): Promise<void> {
  const ballot = { configId: 1, n: 2, priority: 3, pid: 4 }
  const openCompacted = (directory: string) => {
    const storage = PaxosStorage.open<string, string>(directory, create)
    storage.writeAtomically([
      { kind: 'setPromise', ballot },
      { kind: 'setAcceptedRound', ballot },
      { kind: 'appendEntries', entries: ['a', 'b', 'c', 'd'] },
      { kind: 'setDecidedIdx', index: 4 },
      { kind: 'setSnapshot', snapshot: 'a' },
      { kind: 'setCompactedIdx', index: 1 },
      { kind: 'trim', upTo: 1 },
    ])
    return storage
  }
  using unused = openCompacted('paxos-unused-snapshot')
  unused.setSnapshot('abc')

  using replaced = openCompacted('paxos-snapshot-file')
  const meta = { upTo: 3, membership: Buffer.from('members') }
  await replaced.compact(meta, Buffer.from('abc'), { keepPrevious: false })
}

/** Has a trimmed entry, a snapshot, a later state, a decided and an undecided entry, and a promise above its round. */
async function recordAcceptor(acceptor: Acceptor, machine: KeyValueStore): Promise<void> {
  await using applier = (await Applier.open(acceptor, machine)).applier
  const put = (key: string, time: number) =>
    applier.encode({ kind: 'put', key: Buffer.from(key), value: Buffer.from(`at ${time}`) }, { time }).data
  const ballot = { configId: 0, n: 2, priority: 3, pid: 4 }
  const entries = [
    new Uint8Array(),
    put('in-snapshot', 1000),
    put('in-state', 2000),
    put('decided', 3000),
    put('undecided', 4000),
  ]
  const decide = (decided: number) =>
    acceptor.accept({ kind: 'entries', ballot, round: ballot, from: 0, entries, end: 5, decided })
  await decide(2)
  await applier.apply()
  await applier.compact({ keepPrevious: false })
  await decide(3)
  await applier.apply()
  await decide(4)
  await acceptor.prepare({ configId: 0, n: 5, priority: 2 ** 53 - 1, pid: 6 })
}

async function recordAcceptors(): Promise<void> {
  const own = Acceptor.open('acceptor-journal', create)
  await recordAcceptor(own, new FileStateMachine(own))

  using journal = SharedJournal.open('acceptor-shared-journal', { create: true, segmentBytes: 16_384 })
  const group = Acceptor.openShared(journal, 'group', create)
  await recordAcceptor(group, new FileStateMachine(group))

  const log = openLmdbLog('acceptor-lmdb', create)
  const snapshots = SnapshotStore.open('acceptor-lmdb/snapshots')
  await recordAcceptor(new Acceptor({ log, snapshots }), new LmdbStateMachine('acceptor-lmdb/state', create))
}

async function recordKeyValue(backend: 'file' | 'lmdb'): Promise<void> {
  const transport = new MemoryNetwork().transport()
  const member = { directory: `raft-${backend}`, id: 1, members: { 1: 'a:1' } }
  openLog(member.directory, create).close()
  const kv = await openKeyValue({ ...member, backend, transport, clock: 'uptime' })
  await kv.put('in-snapshot', 'a', { idempotencyKey: 'first' })
  await kv.put('deleted', 'b')
  await kv.put('expiring', 'c', { ttlMs: 3_600_000 })
  await kv.member.snapshot()
  await (kv.store as KeyValueStore).checkpoint()
  await kv.delete('deleted')
  await kv.compareAndSwap('in-log', null, 'd')
  await kv.touch('expiring', 7_200_000)
  await kv.close()
}

/** Uses a copy, because the recorded member must keep entries after its last snapshot. */
async function recordBackup(): Promise<void> {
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

async function recordPaxos(): Promise<void> {
  const network = new MemoryNetwork()
  const open = (id: number) => {
    const directory = `paxos-${id}`
    const commands: unknown[] = []
    openLog(directory, create).close()
    const machine = {
      apply: (command: unknown) => commands.push(command),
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
  const members = await Promise.all([open(1), open(2)])
  await members[0].propose('in-snapshot')
  await members[0].snapshot()
  await members[0].propose({ in: ['log', 1.5] })
  await Promise.all(members.map((member) => member.close()))
}

/** Gives each field a different value, so that a change of their order is noticed. */
function numbered<Name extends string>(...names: Name[]): Record<Name, number> {
  return Object.fromEntries(names.map((name, at) => [name, at + 1])) as Record<Name, number>
}

function recordWire(): void {
  const payload = Buffer.from('payload')
  const samples: object[] = []
  const add = <T>(format: string, value: T, encode: (value: T) => Uint8Array) =>
    samples.push({ format, value, hex: Buffer.from(encode(value)).toString('hex') })
  const hello = {
    cluster: 'c',
    address: 'a:1',
    processId: 'p',
    ...numbered('from', 'to', 'snapshotBytes'),
  }
  add('hello', hello, encodeHandshake)
  add('reply', { processId: 'p', received: 7, rejection: undefined }, encodeHandshake)
  const report = {
    ...numbered(
      'storageId',
      'starts',
      'startTerm',
      'membershipIndex',
      'applied',
      'appliedTerm',
      'ping',
      'pong',
    ),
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
    founders: 'f',
    proposedId: 'p',
    isAvailable: true,
    wantsReply: false,
    standing: 'voter',
    record: numbered('storageId', 'starts', 'runId', 'applied', 'ackedTerm', 'ackedIndex'),
  } as const
  add('report', report, encodePeerReport)
  for (const kind of ['engine', 'proposal', 'report', 'transfer', 'snapshot', 'control', 'repair'] as const)
    add('message', { kind, runId: 2 ** 40 + 1, body: payload }, encodeMessage)
  const packet = numbered('configurationId', 'senderEpoch', 'receiverEpoch', 'sequence', 'acknowledged')
  for (const kind of ['status', 'heartbeat', 'fragment', 'paxos', 'behind'] as const)
    add('packet', { kind, ...packet, payload }, (value) =>
      Buffer.concat(encodePacket({ ...value, chunks: [payload] })),
    )
  const raft = {
    ...numbered('logTerm', 'index', 'commit', 'rejectHint', 'context'),
    term: 9,
    isRejected: true,
  }
  const entries = [{ index: 3, term: 8, kind: 'config', data: payload }] as const
  const members = { voters: [1, 2], learners: [3] }
  for (const message of [
    { type: raftMessageTypes.append, ...raft, entries, members: undefined },
    { type: raftMessageTypes.snapshot, ...raft, entries: [], members },
  ] as const)
    add('raft', message, (value) => Buffer.concat(encodeRaftMessage(value)))
  const position = { ...numbered('configurationId', 'firstIndex', 'decidedIndex', 'term'), isLeader: true }
  const ballot = numbered('configId', 'n', 'priority', 'pid')
  for (const control of [
    { kind: 'position', position },
    { kind: 'fetch', from: 7, maxBytes: 1024 },
    { kind: 'piece', piece: { from: 7, entries: [payload], ballot, endsConfiguration: true }, position },
    { kind: 'wait' },
    { kind: 'snapshot', origin: { startIndex: 7, ballot } },
    { kind: 'campaign', term: 7 },
  ] as const)
    add('control', control, encodeControl)
  const header = numbered(
    'time',
    'minVersion',
    'agreedVersion',
    'maxVersion',
    'member',
    'session',
    'ackedBelow',
    'sequence',
    'baseIndex',
  )
  const proposals = [
    { payload, key: undefined },
    { payload, key: '0123456789abcdef' },
  ]
  add('envelope', { ...header, isConfig: false, proposals }, (envelope) => {
    const bytes = encodeEnvelope(envelope)
    stampEnvelope(bytes, envelope)
    return bytes
  })
  writeFileSync('wire.json', JSON.stringify(samples))
}

const [name] = process.argv.slice(2)
if (name === undefined) throw new Error('Usage: node test/package/formats/record.ts VERSION')
const root = mkdtempSync(join(tmpdir(), 'holdfast-formats-'))
process.chdir(root)
try {
  recordLog(openLog('log', { create: true, segmentBytes: 4096 }))
  recordLog(openLmdbLog('lmdb-log', create))
  recordTruncatedLog(openLmdbLog('truncated-lmdb-log', create))
  recordEnvironment()
  recordEntryKinds(RaftStorage.open('entry-kinds', create))
  recordSharedJournal()
  await recordSnapshots()
  await recordApplier()
  await recordPaxosSnapshots()
  await recordAcceptors()
  await recordKeyValue('file')
  await recordKeyValue('lmdb')
  await recordBackup()
  await recordPaxos()
  recordWire()
  const paths = readdirSync('.', { recursive: true, encoding: 'utf8' }).filter(
    (path) => !path.endsWith('lock.mdb'),
  )
  const files = paths
    .sort()
    .map((path) => [path.replaceAll(sep, '/'), statSync(path).isFile() ? readFileSync(path, 'base64') : null])
  // Never overwrite a fixture: it represents the data that a released version wrote.
  writeFileSync(join(import.meta.dirname, `fixtures/${name}.json.gz`), gzipSync(JSON.stringify(files)), {
    flag: 'wx',
  })
} finally {
  // Windows cannot delete the working directory.
  process.chdir(tmpdir())
  rmSync(root, { recursive: true })
}
