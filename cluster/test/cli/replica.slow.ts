/** The commands on replicas whose log is purged to a control record, without a snapshot. */

import { cpSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { bytesCodec, openLog } from 'holdfast'
import { PaxosStorage } from 'holdfast/paxos'
import { SnapshotStore } from 'holdfast/raft'
import { expect, test } from 'vitest'
import { run as runToolkit } from '../../../test/cli/command.ts'
import { corruptText } from '../../../test/cli/nodes.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { paxosLog, Replica } from '../../src/replica/index.ts'
import { run } from './command.ts'
import { type NodeOptions, startNode, stoppedNode } from './nodes.ts'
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
    const storage = new PaxosStorage<Uint8Array>({ log: openLog(directory, { create: true }) }, options)
    storage.setPromise({ configId: 1, n: 1, priority: 0, pid: 1 })
    const snapshots = SnapshotStore.open(join(directory, 'snapshots'))
    const machine = { apply() {}, save: () => [new Uint8Array()], load() {} }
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

test('inspect prints the vote, indexes and members of a node, as text and as JSON', async () => {
  const directory = await stoppedNode()
  const [text, json] = await Promise.all([run(['inspect', directory]), run(['inspect', directory, '--json'])])
  expect(text).toMatchObject({ code: 0, stderr: '' })
  expect(text.stdout).toContain(`${directory}: Raft storage, not open\n`)
  for (const field of [
    'term  2',
    'voted for  node-2',
    'committed index  30',
    'first index  16',
    'last entry  index 30, term 2',
    'boundary  index 15, term 2',
    'control record  index 30, term 2, time 30, revision 29, version 1, sessions 1',
    'control record members  index 3, bytes 13, data "node-1 node-2"',
    'newest  index 20, term 2, time 20, revision 19, version 1, sessions 1',
    'applied  index 30, term 2',
  ])
    expect(text.stdout.replaceAll(/ {2,}/g, '  ')).toContain(`  ${field}\n`)
  const { stores } = JSON.parse(json.stdout)
  expect(stores.map(({ kind }: { kind: string }) => kind)).toEqual([
    'Raft storage',
    'snapshots',
    'state machine on files',
  ])
  expect(stores[0].summary).toMatchObject({ term: 2, votedFor: 'node-2', boundary: { index: 15, term: 2 } })
})

test('dump prints a range of entries with term and kind, and supports a custom decoder', async () => {
  const directory = await stoppedNode()
  const module = join(temporaryDirectory(), 'decode.mjs')
  writeFileSync(module, 'export default (data, { index, kind }) => ({ kind, index, length: data.length })')
  const range = ['--from', '29', '--to', '30']
  const [plain, decoded, json, wrong] = await Promise.all([
    run(['dump', directory, ...range]),
    run(['dump', directory, ...range, '--decode', module]),
    run(['dump', directory, ...range, '--json']),
    run(['dump', directory, '--decode', join(directory, 'none.mjs')]),
  ])
  const entry = 'index 29  term 2  kind command  time 29  member 1  batch 7-29  proposal 0  bytes 26  data'
  expect(plain.stdout).toBe(`${entry} {"kind":"put","key":"key-29","value":"value 29."}\n`)
  expect(decoded.stdout).toBe(`${entry} {"kind":"command","index":29,"length":26}\n`)
  expect(JSON.parse(json.stdout)).toMatchObject({ index: 29, base64: expect.any(String) })
  expect(wrong).toMatchObject({ code: 2, stderr: expect.stringContaining('Cannot load the decoder') })
})

test('verify finds a state that is ahead of its log', async () => {
  const [old, directory] = [join(temporaryDirectory(), 'old'), await stoppedNode()]
  cpSync(directory, old, { recursive: true })
  const { add, close } = await startNode({ directory })
  await add(10)
  await close()
  rmSync(join(old, 'state'), { recursive: true })
  cpSync(join(directory, 'state'), join(old, 'state'), { recursive: true })
  const { code, stdout } = await run(['verify', old])
  expect({ code, stdout }).toMatchObject({ code: 1, stdout: expect.stringContaining('has applied index 40') })
})

test('`holdfast verify` checks the data of a replica, and names the command that checks the rest', async () => {
  const directory = await stoppedNode()
  expect(await run(['verify', directory])).toMatchObject({ code: 0 })
  expect(await runToolkit(['verify', directory])).toMatchObject({
    code: 3,
    stdout: expect.stringContaining('Run "holdfast-cluster verify"'),
  })
  corruptText(directory, 'value 25.')
  for (const command of [run, runToolkit])
    expect(await command(['verify', directory])).toMatchObject({ code: 1 })
})

test('only `holdfast-cluster verify` takes a file for a backup, which may have lost its content', async () => {
  const file = newPath()
  writeFileSync(file, '')
  expect(await run(['verify', file])).toMatchObject({ code: 1 })
  expect(await runToolkit(['verify', file])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('the program that wrote it'),
  })
})
