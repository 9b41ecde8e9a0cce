/** The commands on replicas whose log is purged to a control record, without a snapshot. */
import { cpSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { bytesCodec, openLog } from '../../src/api/holdfast.ts'
import { openKeyValue } from '../../src/cluster/index.ts'
import { LmdbStateMachine } from '../../src/state/kv/index.ts'
import { paxosLog, Replica } from '../../src/state/replica/index.ts'
import { PaxosStorage } from '../../src/storage/paxos/index.ts'
import { SnapshotStore } from '../../src/storage/snapshots/index.ts'
import { engineTest } from '../cluster/engines/engine-test.ts'
import { freeAddress } from '../support/free-ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'
import { corruptText, type NodeOptions, startNode } from './nodes.ts'
import { replicaEntry } from './replica-entry.ts'

const success = { code: 0, stderr: '' }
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

/** Expects a node with all 30 entries that can apply another. */
async function expectComplete(options: NodeOptions): Promise<void> {
  const node = await startNode({ ...options, hardState: { currentTerm: 3, votedFor: 'node-9' } })
  await node.add(1)
  expect(node.replica.applied).toMatchObject({ index: 31, revision: 30 })
  expect(node.replica.membership?.index).toBe(3)
  expect(node.machine.size().keys).toBe(30)
  await node.close()
}

async function restored(backup: string): Promise<string> {
  const directory = newPath()
  expect(await run(['restore', backup, directory, '--new-cluster'])).toMatchObject(success)
  return directory
}

test('a running LMDB node is backed up without a snapshot', async () => {
  const [node, backup] = [await purgedNode({ Machine: LmdbStateMachine }), newPath()]
  expect(await run(['backup', node.directory, backup])).toMatchObject(success)
  await node.close()
  await expectComplete({ directory: await restored(backup), Machine: LmdbStateMachine })
})

engineTest(
  'a key-value member without a snapshot restores to a cluster that knows its idempotency keys',
  async () => {
    const [directory, backup] = [newPath(), newPath()]
    const open = async (directory: string, cluster: string) =>
      openKeyValue({
        directory,
        cluster,
        id: 1,
        members: { 1: await freeAddress() },
        snapshotAfterBytes: 1000,
        timeoutMs: 120_000,
      })
    openLog(directory, { create: true }).close()
    await using old = await open(directory, 'old')
    // With 400 idempotency keys, the control record is large enough to need a value file.
    await Promise.all(
      Array.from({ length: 400 }, (_, at) => old.put('a', `${at}`, { idempotencyKey: `${at}` })),
    )
    while (readdirSync(join(directory, 'snapshots')).length > 0) await old.put('b', Buffer.alloc(1000))
    expect(await run(['backup', directory, backup])).toMatchObject(success)
    await using kv = await open(await restored(backup), 'new')
    await expect(kv.put('a', '0', { idempotencyKey: '0' })).rejects.toMatchObject({
      code: 'HOLDFAST_RESULT_LOST',
    })
    expect((await kv.digest()).sha256).toBe((await old.digest()).sha256)
  },
)

test('a running node with its own database is backed up only after a snapshot', async () => {
  const [node, backup] = [await purgedNode({ state: newPath() }), newPath()]
  for (const flags of [[], ['--external-state']])
    expect(await run(['backup', node.directory, backup, ...flags])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('member.snapshot()'),
    })
  await node.replica.takeSnapshot()
  expect(await run(['backup', node.directory, backup])).toMatchObject({
    ...success,
    stdout: expect.stringContaining('with an empty database'),
  })
  await node.close()
  await expectComplete({ directory: await restored(backup), state: newPath() })
})

/** Salvages a corrupt node, and returns the restored node with the output of `restore`. */
async function repaired(source: string, ...flags: string[]) {
  const [salvaged, directory] = [newPath(), newPath()]
  expect(await run(['salvage', source, salvaged, ...flags])).toMatchObject({ code: 1 })
  const result = await run(['restore', salvaged, directory, '--new-cluster'])
  expect(result).toMatchObject(success)
  return { directory, stdout: result.stdout }
}

test('a stopped node with its own database is verified, backed up and salvaged', async () => {
  const [state, stateCopy, backup] = [newPath(), newPath(), newPath()]
  const { directory, close } = await purgedNode({ state })
  await close()
  cpSync(state, stateCopy, { recursive: true })
  expect(await run(['verify', directory])).toMatchObject({
    code: 3,
    stdout: expect.stringContaining('--external-state'),
  })
  for (const args of [
    ['verify', directory, '--external-state'],
    ['backup', directory, backup, '--external-state'],
    ['verify', backup],
  ])
    expect(await run(args)).toMatchObject({ ...success, stdout: expect.stringContaining('from 30 to 30') })
  await expectComplete({ directory: await restored(backup), state: stateCopy })
  corruptText(directory, 'value 25.')
  await expectComplete({ directory: (await repaired(directory, '--external-state')).directory, state })
})

test('verify and backup reject a state that is older than the only control record', async () => {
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
  expect(await run(['backup', node.directory, newPath()])).toMatchObject({ code: 1, stderr: message })
})

test("verify and backup reject another node's state", async () => {
  const [node, other] = [await purgedNode(), await purgedNode()]
  await other.add(5)
  await Promise.all([node.close(), other.close()])
  rmSync(join(node.directory, 'state'), { recursive: true })
  renameSync(join(other.directory, 'state'), join(node.directory, 'state'))
  const message = expect.stringContaining('Use the state directory of this node')
  expect(await run(['verify', node.directory])).toMatchObject({ code: 1, stdout: message })
  expect(await run(['backup', node.directory, newPath()])).toMatchObject({ code: 1, stderr: message })
})

test('restore rebuilds the control record if the state covers a later loss, and says what is unknown', async () => {
  const { directory, replica, machine, storage } = await purgedNode()
  replica.simulateCrash()
  await machine.close()
  storage.close()
  corruptText(directory, 'value 25.')
  const node = await repaired(directory)
  expect(node.stdout).toMatch(/entries 21 to 30, but .* idempotency keys/)
  await expectComplete({ directory: node.directory })
})

test('restore takes a lost store ID from the state', async () => {
  const { directory, close } = await purgedNode()
  await close()
  corruptText(directory, 'replica.store_id')
  await expectComplete({ directory: (await repaired(directory)).directory })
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
      'index 0  kind command  time 1  member 1  batch 7-1  proposal 0  bytes 3  data one',
      'index 0  kind command  time 1  member 1  batch 7-1  proposal 1  bytes 3  data two',
      'index 1  kind barrier  time 2  member 1  batch 7-2',
      expect.stringMatching(/^unreadable: .*version 9/),
    ])
  },
)
