/** The commands on replicas whose log is purged to a control record, without a snapshot. */
import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { bytesCodec, openLog } from '../../src/api/holdfast.ts'
import { paxosLog, Replica } from '../../src/state/replica/index.ts'
import { PaxosStorage } from '../../src/storage/paxos/index.ts'
import { SnapshotStore } from '../../src/storage/snapshots/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'
import { type NodeOptions, startNode } from './nodes.ts'
import { replicaEntry } from './replica-entry.ts'

const newPath = (): string => join(temporaryDirectory(), 'copy')

/**
 * Starts a node whose log is purged to a control record at index 20, and whose state is durable at index 30.
 */
async function purgedNode(options: NodeOptions = {}) {
  const first = await startNode(options)
  await first.add(20)
  await first.close()
  const node = await startNode({ ...options, directory: first.directory })
  node.replica.purge(20)
  node.storage.flushSync()
  await node.add(10)
  await node.machine.flush()
  return node
}

test('verify accepts a node with its own database only on request', async () => {
  const { directory, close } = await purgedNode({ state: newPath() })
  await close()
  expect(await run(['verify', directory])).toMatchObject({
    code: 3,
    stdout: expect.stringContaining('--external-state'),
  })
  expect(await run(['verify', directory, '--external-state'])).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('from 30 to 30'),
  })
})

test('verify rejects a state that is older than the only control record', async () => {
  const [node, old] = [await purgedNode(), newPath()]
  const state = join(node.directory, 'state')
  await node.close()
  cpSync(state, old, { recursive: true })
  const later = await startNode({ directory: node.directory })
  await later.add(1)
  await later.close()
  rmSync(state, { recursive: true })
  renameSync(old, state)
  const message = expect.stringContaining('older than the last control record')
  expect(await run(['verify', node.directory])).toMatchObject({ code: 1, stdout: message })
})

test("verify rejects another node's state", async () => {
  const [node, other] = [await purgedNode(), await purgedNode()]
  await other.add(5)
  await Promise.all([node.close(), other.close()])
  rmSync(join(node.directory, 'state'), { recursive: true })
  renameSync(join(other.directory, 'state'), join(node.directory, 'state'))
  const message = expect.stringContaining('Use the state directory of this node')
  expect(await run(['verify', node.directory])).toMatchObject({ code: 1, stdout: message })
})

test.each([{}, { entryCodec: bytesCodec }])(
  'dump prints each proposal of a Paxos replica, and reports an entry from a newer version (%#)',
  async (options) => {
    const directory = newPath()
    const storage = new PaxosStorage<Uint8Array>(openLog(directory, { create: true }), options)
    storage.setPromise({ configId: 1, n: 1, priority: 0, pid: 1 })
    const snapshots = SnapshotStore.open(join(directory, 'snapshots'))
    const machine = { apply() {}, save: () => [], load() {} }
    await (await Replica.open({ log: paxosLog(storage), snapshots, machine })).close()
    const payloads = ['one', 'two'].map((text) => Buffer.from(text))
    storage.appendEntries([replicaEntry(1, payloads), replicaEntry(2, []), replicaEntry(3, []).fill(9, 0, 1)])
    storage.close()
    const { code, stdout } = await run(['dump', directory])
    expect([code, ...stdout.trimEnd().split('\n')]).toEqual([
      1,
      'index 0  kind command  time 1  member 1  batch 7-1  proposal 0  bytes 3  data "one"',
      'index 0  kind command  time 1  member 1  batch 7-1  proposal 1  bytes 3  data "two"',
      'index 1  kind barrier  time 2  member 1  batch 7-2',
      expect.stringMatching(/^unreadable: .*version 9/),
    ])
  },
)
