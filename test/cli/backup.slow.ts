/** The commands that copy and repair stores: backup, restore and salvage. */

import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  watch,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../src/base/index.ts'
import { LmdbStateMachine } from '../../src/state/kv/index.ts'
import { LmdbEnvironment } from '../../src/storage/lmdb/index.ts'
import { openLogView } from '../../src/storage/log/index.ts'
import { openLmdbLog, openLmdbLogIn } from '../../src/storage/log/lmdb-log/index.ts'
import { PaxosStorage } from '../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { errorOf } from '../support/thrown-by.ts'
import { main, run, start } from './command.ts'
import { corruptText, startNode, stoppedNode } from './nodes.ts'

const success = { code: 0, stderr: '' }
const newPath = (): string => join(temporaryDirectory(), 'copy')

test('backup of a running node is a prefix of its log, cannot be opened, and restores to a new cluster', async () => {
  const { directory, storage, add, close } = await startNode({ snapshotAfterBytes: 50_000 })
  await add(100)
  const [to, restored] = [newPath(), newPath()]
  const copying = run(['backup', directory, to])
  let isCopied = false
  void copying.then(() => {
    isCopied = true
  })
  while (!isCopied) {
    await add(20)
    await setImmediate()
  }
  const last = storage.log.lastIndex
  expect(await copying).toMatchObject(success)
  await close()

  expect(errorOf(() => RaftStorage.open(to))).toBeInstanceOf(InvalidArgumentError)
  expect(await run(['restore', to, restored, '--new-cluster'])).toMatchObject(success)
  const node = await startNode({ directory: restored, hardState: { currentTerm: 3, votedFor: 'node-9' } })
  const copied = node.storage.log.lastIndex
  expect(copied).toBeGreaterThanOrEqual(100)
  expect(copied).toBeLessThanOrEqual(last)
  // As the only member, the node would commit the remaining entries. All but one entry add a key.
  node.replica.committed(copied)
  await node.replica.read(copied, () => undefined)
  expect(node.machine.size().keys).toBe(copied - 1)
  await node.close()
})

test('restore without --new-cluster explains the risk and creates nothing', async () => {
  const to = newPath()
  const { code, stderr } = await run(['restore', await stoppedNode(), to])
  expect({ code, stderr }).toMatchObject({ code: 2, stderr: expect.stringContaining('two leaders') })
  expect(existsSync(to)).toBe(false)
})

test('backup rejects a corrupt node and leaves no files', async () => {
  const [directory, to] = [await stoppedNode(), newPath()]
  corruptText(join(directory, 'state'), 'value 25.')
  expect(await run(['backup', directory, to])).toMatchObject({ code: 1, stdout: '' })
  expect(readdirSync(dirname(to))).toEqual([])
})

test('backup and salvage exit with 3 on a full disk and leave no files', async () => {
  const [directory, to] = [await stoppedNode(), newPath()]
  for (const command of ['backup', 'salvage']) {
    // Limit files to 32 KiB, which is less than one segment.
    const script = 'ulimit -f 32; exec "$0" "$@"'
    const args = ['-c', script, process.execPath, main, command, directory, to]
    const { status, stderr } = spawnSync('bash', args, { encoding: 'utf8' })
    expect({ status, stderr }).toMatchObject({ status: 3, stderr: expect.stringContaining('no_space') })
    expect(readdirSync(dirname(to))).toEqual([])
  }
})

test('a killed backup leaves nothing at the target path', async () => {
  const [directory, to] = [await stoppedNode(), newPath()]
  const watcher = watch(dirname(to))
  const child = start(['backup', directory, to])
  await once(watcher, 'change')
  child.kill('SIGKILL')
  await once(child, 'exit')
  watcher.close()
  expect(existsSync(to)).toBe(false)
  expect(readdirSync(dirname(to))).toEqual([expect.stringMatching(/^copy\.unfinished-/)])
})

test.each([undefined, LmdbStateMachine])(
  'salvage copies readable data, lists the losses, and its result can be restored (%o)',
  async (Machine) => {
    const [directory, to, restored] = [await stoppedNode({ Machine }), newPath(), newPath()]
    corruptText(directory, 'value 25.')
    const { code, stdout } = await run(['salvage', directory, to])
    expect({ code, stdout }).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/Lost.*\n.*is corrupt at/),
    })
    expect(await run(['restore', to, restored, '--new-cluster'])).toMatchObject(success)
    // The state machine covers the entries that the log lost.
    using storage = RaftStorage.open(restored)
    expect(storage.log.lastLogId).toEqual({ index: 30, term: 2 })
    expect(storage.hardState).toEqual({
      currentTerm: 3,
      votedFor: undefined,
      commit: expect.any(Number),
    })
  },
)

test('salvage discards a torn commit as a whole, although an older segment is missing', async () => {
  const [directory, to] = [temporaryDirectory(), newPath()]
  const ballot = (n: number) => ({ configId: 1, n, priority: 0, pid: 1 })
  const texts = (count: number, text: string) => Array.from({ length: count }, () => text.padEnd(1000))
  const paxos = PaxosStorage.open(directory, { create: true, segmentBytes: 256 * 1024 })
  paxos.writeAtomically([
    { kind: 'setPromise', ballot: ballot(2) },
    { kind: 'setAcceptedRound', ballot: ballot(1) },
    { kind: 'appendEntries', entries: texts(240, 'old') },
  ])
  paxos.writeAtomically([{ kind: 'appendEntries', entries: texts(30, 'acknowledged') }])
  paxos.writeAtomically([
    { kind: 'setAcceptedRound', ballot: ballot(2) },
    { kind: 'appendOnPrefix', from: 250, entries: texts(100, 'torn') },
  ])
  paxos.logStore.simulateCrash()
  const tail = join(directory, 'segment-0000000002')
  const bytes = readFileSync(tail)
  writeFileSync(tail, bytes.fill(0, bytes.lastIndexOf('torn')))
  rmSync(join(directory, 'segment-0000000001'))

  expect(await run(['salvage', directory, to])).toMatchObject({ code: 1 })
  using view = openLogView(to)
  const copy = new PaxosStorage(view)
  expect(copy.getAcceptedRound()).toEqual(ballot(1))
  expect(copy.getEntries(240, view.nextIndex)).toEqual(texts(30, 'acknowledged'))
})

test('backup follows symbolic links, lists other files, and requires the state of a purged log', async () => {
  const [directory, elsewhere, to] = [await stoppedNode(), newPath(), newPath()]
  rmSync(join(directory, 'state'), { recursive: true })
  renameSync(join(directory, 'snapshots'), elsewhere)
  expect(await run(['backup', directory, to])).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('--external-state'),
  })
  expect(await run(['backup', directory, newPath(), '--external-state'])).toMatchObject(success)

  symlinkSync(elsewhere, join(directory, 'snapshots'))
  symlinkSync(directory, join(directory, 'loop'))
  writeFileSync(join(directory, 'notes'), '')
  expect(await run(['backup', directory, to])).toMatchObject({
    ...success,
    stdout: expect.stringContaining('not copied:\n  notes\n'),
  })
  expect(readdirSync(join(to, 'snapshots'))).toEqual([...readdirSync(elsewhere), 'holdfast.lock'])
})

test('backup and verify succeed while an LMDB log commits and trims continuously', async () => {
  const [directory, to, restored] = [newPath(), newPath(), newPath()]
  using log = openLmdbLog(directory, { create: true })
  const entry = (index: number) => Buffer.alloc(20_000, `${index};`)
  const append = () =>
    log.writeSync([
      { kind: 'append', entries: [entry(log.nextIndex)] },
      { kind: 'trim', upTo: Math.max(0, log.nextIndex - 999) },
    ])
  while (log.nextIndex < 1000) append()
  let isDone = false
  const results = Promise.all([run(['backup', directory, to]), run(['verify', directory])]).finally(() => {
    isDone = true
  })
  for (; !isDone; await setImmediate()) append()
  expect(await results).toMatchObject([success, success])
  expect(await run(['restore', to, restored, '--new-cluster'])).toMatchObject(success)
  using copy = openLmdbLog(restored)
  expect([...copy.entries()].filter(({ index, value }) => entry(index).equals(value))).toHaveLength(1000)
})

test('every long command shows progress on a terminal', async () => {
  const [directory, to] = [await stoppedNode(), newPath()]
  const asTerminal = '--import=data:text/javascript,process.stderr.isTTY=true'
  for (const args of [
    ['verify', directory],
    ['backup', directory, to],
    ['restore', to, newPath(), '--new-cluster'],
    ['salvage', directory, newPath()],
  ])
    expect(spawnSync(process.execPath, [asTerminal, main, ...args], { encoding: 'utf8' })).toMatchObject({
      status: 0,
      stderr: expect.stringMatching(/\d+% (Copying|Verifying)/),
    })
})

async function roundTrip(directory: string): Promise<string> {
  const [backup, restored] = [newPath(), newPath()]
  expect(await run(['backup', directory, backup])).toMatchObject(success)
  expect(await run(['restore', backup, restored, '--new-cluster'])).toMatchObject(success)
  return restored
}

test('the logs of an LMDB environment keep their names and entries', async () => {
  const [directory, names] = [newPath(), ['orders', 'users']]
  using environment = LmdbEnvironment.open(join(directory, 'data.mdb'), { create: true })
  for (const name of names)
    openLmdbLogIn(environment, name, { create: true }).writeSync([
      { kind: 'append', entries: [Buffer.from(name)] },
    ])
  const restored = await roundTrip(directory)
  using copy = LmdbEnvironment.open(join(restored, 'data.mdb'))
  for (const name of names) {
    using log = openLmdbLogIn(copy, name)
    expect(Array.from(log.entries(), ({ value }) => Buffer.from(value).toString())).toEqual([name])
  }
})

test('restore recreates a symbolic link within the node', async () => {
  const directory = await stoppedNode()
  renameSync(join(directory, 'snapshots'), join(directory, 'volume'))
  symlinkSync('volume', join(directory, 'snapshots'))
  using storage = RaftStorage.open(await roundTrip(directory))
  expect(storage.snapshots.list()).toHaveLength(1)
})

test('backup refuses a salvaged copy, and a node without its log', async () => {
  const [directory, salvaged] = [await stoppedNode(), newPath()]
  corruptText(directory, 'value 25.')
  await run(['salvage', directory, salvaged])
  expect(await run(['backup', salvaged, newPath()])).toMatchObject({ code: 2 })
  for (const entry of readdirSync(directory, { withFileTypes: true }))
    if (entry.isFile()) rmSync(join(directory, entry.name))
  expect(await run(['backup', directory, newPath()])).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('No log'),
  })
})
