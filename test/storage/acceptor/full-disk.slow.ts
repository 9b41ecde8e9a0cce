/** Fills the disks of three acceptors until no leader can be elected, and frees them as docs/applying.md says. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { SharedJournal } from '../../../src/api/holdfast.ts'
import { FileStateMachine } from '../../../src/api/kv.ts'
import { openLmdbLog } from '../../../src/api/lmdb.ts'
import { Acceptor, type PaxosMessage } from '../../../src/api/paxos.ts'
import { SnapshotStore } from '../../../src/api/raft.ts'
import { Applier } from '../../../src/api/state-machine.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { canMount, fillUp, mountTmpfs } from '../../support/tmpfs.ts'

const mib = 2 ** 20
const valueBytes = mib / 8
const key = Buffer.from('key')
const create = { create: true }
const noSpace = { name: 'WriteFailedError', reason: 'no_space', inDoubt: false }

/** Where a node keeps its data. */
interface Volume {
  open(): { acceptor: Acceptor; machine: FileStateMachine; owner?: Disposable }
  /** Takes all free space. */
  fill(): void
}

function simulatedVolume(journal: 'own' | 'shared') {
  const disk = new SimulatedDisk()
  const options = { fileSystem: disk, create: true }
  return {
    open() {
      const owner = journal === 'shared' ? SharedJournal.open('/node', options) : undefined
      const acceptor = owner ? Acceptor.openShared(owner, 'group', create) : Acceptor.open('/node', options)
      return { acceptor, machine: new FileStateMachine(acceptor), ...(owner && { owner }) }
    },
    fill() {
      disk.capacityBytes = disk.usedBytes
    },
    deleteBallast(bytes: number) {
      disk.capacityBytes += bytes
    },
    async freeBytes() {
      for (let seconds = 0; seconds < 60; seconds++) {
        disk.advanceTime(1000)
        await disk.idle()
      }
      return disk.capacityBytes - disk.usedBytes
    },
  }
}

/** The snapshots and the state are on another volume, because the data file of LMDB never shrinks. */
function lmdbVolume() {
  const [volume, other] = [mountTmpfs(temporaryDirectory(), 128), temporaryDirectory()]
  return {
    open: () => ({
      acceptor: new Acceptor({
        log: openLmdbLog(join(volume, 'log'), create),
        snapshots: SnapshotStore.open(join(other, 'snapshots')),
      }),
      machine: new FileStateMachine(join(other, 'state'), create),
    }),
    fill: () => void fillUp(volume),
    deleteBallast: () => rmSync(join(volume, 'filler')),
  }
}

async function start(volume: Volume) {
  const { acceptor, machine, owner } = volume.open()
  const { applier } = await Applier.open(acceptor, machine)
  async function stop(): Promise<void> {
    await applier.close()
    owner?.[Symbol.dispose]()
  }
  onTestFinished(stop)
  return { acceptor, applier, machine, stop }
}

type Node = Awaited<ReturnType<typeof start>>
type Nodes = readonly [Node, Node, Node]

const startAll = async (volumes: readonly Volume[]) =>
  (await Promise.all(volumes.map(start))) as [Node, Node, Node]

/** Sends the log of `source` until `target` has all of it, and returns the last reply. */
async function sync(source: Node, target: Node, start = source.acceptor.length): Promise<PaxosMessage> {
  for (let from = start; ;) {
    const message = source.acceptor.read(source.acceptor.promise, from)
    assert(message.kind === 'entries', `the source has answered "${message.kind}"`)
    const reply = await target.acceptor.accept(message)
    assert(reply.kind !== 'refused', 'the target has refused the message')
    if (reply.kind === 'accepted' && reply.length >= message.end) return reply
    from = reply.kind === 'behind' ? reply.from : reply.length
  }
}

/** Collects the promises of all nodes, and returns the request for the best log. */
async function campaign(nodes: Nodes, candidate: Node) {
  const { ballot } = await candidate.acceptor.campaign(nodes.indexOf(candidate))
  const replies = await Promise.all(nodes.map(({ acceptor }) => acceptor.prepare(ballot)))
  expect(replies.map(({ kind }) => kind)).toEqual(Array(3).fill('promised'))
  const { source, request } = candidate.acceptor.adopt(ballot, new Map(replies.entries()), 2) ?? assert.fail()
  return { pull: () => sync(nodes[source] as Node, candidate, request.from) }
}

async function elect(nodes: Nodes, candidate: Node): Promise<void> {
  await (await campaign(nodes, candidate)).pull()
  expect(candidate.acceptor.isLeader).toBe(true)
}

/** Each command overwrites one key, so that the snapshot stays small. */
function append({ acceptor, applier }: Node): Promise<PaxosMessage> {
  const value = Buffer.alloc(valueBytes, `${acceptor.length} `)
  return acceptor.append(acceptor.promise, [applier.encode({ kind: 'put', key, value }).data])
}

/** Appends a command, and applies the leader's whole log on every node. */
async function commit(nodes: Nodes, leader: Node): Promise<void> {
  await append(leader)
  const replies = await Promise.all(nodes.map((node) => sync(leader, node)))
  leader.acceptor.decide(leader.acceptor.promise, new Map(replies.entries()), 2)
  for (const node of nodes) {
    await sync(leader, node)
    await node.applier.apply()
  }
}

/**
 * Leaves every disk full, under a log whose last `undecidedMib` or more are undecided, because the leader has
 * missed the replies. Checks that no node can win an election then. Returns the length of the log.
 */
async function blockElections(volumes: readonly Volume[], decidedMib: number, undecidedMib: number) {
  const nodes = await startAll(volumes)
  const [leader] = nodes
  await elect(nodes, leader)
  while (leader.acceptor.decided * valueBytes < decidedMib * mib) await commit(nodes, leader)
  while (leader.acceptor.length * valueBytes < (decidedMib + undecidedMib) * mib) await append(leader)
  for (const node of nodes) await sync(leader, node)
  for (const volume of volumes) volume.fill()
  const appendForever = async () => {
    for (;;) await append(leader)
  }
  await expect(appendForever()).rejects.toMatchObject(noSpace)
  for (const node of nodes) await sync(leader, node).catch((error) => expect(error).toMatchObject(noSpace))
  await expectBlocked(nodes)
  const { length } = leader.acceptor
  for (const { stop } of nodes) await stop()
  return length
}

async function expectBlocked(nodes: Nodes): Promise<void> {
  for (const candidate of nodes) {
    const { pull } = await campaign(nodes, candidate)
    await expect(pull()).rejects.toMatchObject(noSpace)
    expect(candidate.acceptor.isLeader).toBe(false)
  }
}

async function compactAll(nodes: Nodes): Promise<void> {
  for (const { applier } of nodes) {
    await applier.apply()
    await applier.compact({ keepPrevious: false })
  }
}

/** Elects a leader, and checks that every node applies all `length` entries of the old log, and a new one. */
async function expectProgress(nodes: Nodes, length: number): Promise<void> {
  await elect(nodes, nodes[1])
  await commit(nodes, nodes[1])
  for (const { applier, machine } of nodes) {
    expect(applier.applied).toMatchObject({ index: length + 1, revision: length + 1 })
    expect(compareBytes(Buffer.alloc(valueBytes, `${length} `), machine.get(key)?.value ?? Buffer.of())).toBe(
      0,
    )
  }
}

describe.each(['own', 'shared'] as const)('with every disk full under its %s journal', (journal) => {
  const createVolumes = () => [0, 1, 2].map(() => simulatedVolume(journal))

  test('the ballast file ends a blocked election, and its room comes back', async () => {
    const volumes = createVolumes()
    const length = await blockElections(volumes, 48, 2)
    const ballastBytes = 32 * mib
    for (const volume of volumes) volume.deleteBallast(ballastBytes)
    const nodes = await startAll(volumes)
    await compactAll(nodes)
    await expectProgress(nodes, length)
    await compactAll(nodes)
    for (const volume of volumes) expect(await volume.freeBytes()).toBeGreaterThanOrEqual(ballastBytes)
  })

  test('the ballast file must also hold the undecided entries, which no compaction removes', async () => {
    const volumes = createVolumes()
    const length = await blockElections(volumes, 1, 32)
    for (const volume of volumes) volume.deleteBallast(valueBytes + 16 * mib)
    const nodes = await startAll(volumes)
    await compactAll(nodes)
    await expectBlocked(nodes)
    for (const volume of volumes) volume.deleteBallast(length * valueBytes)
    await expectProgress(nodes, length)
  })
})

describe.skipIf(!canMount())('with every disk full under LMDB (needs permission to mount)', () => {
  test('a compaction onto another volume ends a blocked election', async () => {
    const volumes = [0, 1, 2].map(lmdbVolume)
    const length = await blockElections(volumes, 48, 2)
    const nodes = await startAll(volumes)
    await compactAll(nodes)
    await expectProgress(nodes, length)
  })

  test('only free space ends it if most entries are undecided', async () => {
    const volumes = [0, 1, 2].map(lmdbVolume)
    const length = await blockElections(volumes, 1, 32)
    const nodes = await startAll(volumes)
    await compactAll(nodes)
    await expectBlocked(nodes)
    for (const volume of volumes) volume.deleteBallast()
    await expectProgress(nodes, length)
  })
})
