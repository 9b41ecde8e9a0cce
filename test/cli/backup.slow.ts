/** The commands that copy and repair stores: backup, restore, salvage, truncate and copy. */

import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, renameSync, rmSync, symlinkSync, watch, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../src/base/index.ts'
import { LmdbStateMachine } from '../../src/kv/index.ts'
import { openLog } from '../../src/log/index.ts'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn, openLmdbLogView } from '../../src/log/lmdb/index.ts'
import { RaftStorage } from '../../src/raft/index.ts'
import { commands, publish } from '../raft/fixtures.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { errorOf } from '../thrown-by.ts'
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
    expect(storage.hardState.load()).toEqual({
      currentTerm: 3,
      votedFor: undefined,
      commit: expect.any(Number),
    })
  },
)

test('truncate cuts a log before the corruption after confirmation, and the log reopens', async () => {
  const directory = await stoppedNode()
  for (const name of ['state', 'snapshots']) rmSync(join(directory, name), { recursive: true })
  // Without these keys it is the log of an application that uses no replica.
  const log = openLog(directory)
  log.commit(['replica.store_id', 'replica.checkpoint'].map((key) => ({ kind: 'deleteMeta', key })))
  log.close()
  corruptText(directory, 'value 25.')
  expect(await run(['truncate', directory, '--yes'])).toMatchObject({ code: 3 })
  expect(await run(['truncate', directory, '--external-state'])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('--yes'),
  })
  expect(errorOf(() => RaftStorage.open(directory))).toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
  expect(await run(['truncate', directory, '--yes', '--external-state'])).toMatchObject(success)
  expect(await run(['truncate', directory, '--from', '19', '--yes', '--external-state'])).toMatchObject(
    success,
  )
  using storage = RaftStorage.open(directory)
  expect(storage.log.lastLogId).toEqual({ index: 18, term: 2 })
  expect(storage.hardState.load()?.commit).toBe(18)
})

test('truncate --from lowers the commit index, and refuses to remove applied entries', async () => {
  const directory = await stoppedNode()
  const args = ['truncate', directory, '--from', '25', '--yes']
  expect(await run(args)).toMatchObject({ code: 2, stderr: expect.stringContaining('applied') })
  rmSync(join(directory, 'state'), { recursive: true })
  expect(await run(args)).toMatchObject(success)
  using storage = RaftStorage.open(directory)
  expect(storage.hardState.load()?.commit).toBe(24)
})

test('copy migrates a log from LMDB and back, preserving its bounds and metadata', async () => {
  const home = temporaryDirectory()
  const source = openLmdbLog(join(home, 'lmdb'), { create: true })
  source.commit([
    { kind: 'append', entries: ['a', 'b', 'c', 'd', 'e', 'f'].map((text) => Buffer.from(text)) },
    { kind: 'setMeta', key: 'color', value: Buffer.from('blue') },
    { kind: 'trim', upTo: 2 },
    { kind: 'compact', index: 1 },
  ])
  source.close()
  expect(await run(['copy', join(home, 'lmdb'), join(home, 'files')])).toMatchObject(success)
  expect(await run(['copy', join(home, 'files'), join(home, 'back'), '--lmdb'])).toMatchObject(success)
  for (const log of [openLog(join(home, 'files')), openLmdbLog(join(home, 'back'))]) {
    expect([log.firstIndex, log.nextIndex, log.compactedIndex]).toEqual([2, 6, 1])
    expect(Buffer.from(log.getMeta('color') ?? []).toString()).toBe('blue')
    log.close()
  }
})

test('copy names the stores that it leaves behind', async () => {
  const { stdout } = await run(['copy', await stoppedNode(), newPath()])
  expect(stdout.match(/(?<=^Not copied: )\w+/gm)?.sort()).toEqual(['snapshots', 'state'])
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
    log.commit([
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
  const [directory, to, log] = [await stoppedNode(), newPath(), newPath()]
  openLog(log, { create: true }).close()
  const asTerminal = '--import=data:text/javascript,process.stderr.isTTY=true'
  for (const args of [
    ['verify', directory],
    ['backup', directory, to],
    ['restore', to, newPath(), '--new-cluster'],
    ['salvage', directory, newPath()],
    ['truncate', log, '--from', '0', '--yes'],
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
    openLmdbLogIn(environment, name, { create: true }).commit([
      { kind: 'append', entries: [Buffer.from(name)] },
    ])
  const restored = await roundTrip(directory)
  for (const name of names) {
    using view = openLmdbLogView(join(restored, 'data.mdb'), { name })
    expect(Array.from(view.entries(), ({ value }) => Buffer.from(value).toString())).toEqual([name])
  }
})

test('restore recreates a symbolic link within the node', async () => {
  const directory = await stoppedNode()
  renameSync(join(directory, 'snapshots'), join(directory, 'volume'))
  symlinkSync('volume', join(directory, 'snapshots'))
  using storage = RaftStorage.open(await roundTrip(directory))
  expect(storage.snapshots.list()).toHaveLength(1)
})

test("truncate never advances a log to a snapshot that may be another group's", async () => {
  const directory = newPath()
  for (const [name, count] of [
    ['.', 5],
    ['other', 15],
  ] as const) {
    using storage = RaftStorage.open(join(directory, name), { create: true })
    storage.saveSync({
      hardState: { currentTerm: 1, votedFor: 1 },
      entries: commands(1, Array(count).fill(1)),
    })
    storage.log.append([{ index: count + 1, term: 1, kind: 'command', data: Buffer.from('victim') }])
    if (name === 'other') await publish(storage, { index: count, term: 1 })
  }
  renameSync(join(directory, 'other/snapshots'), join(directory, 'other-snapshots'))
  corruptText(directory, 'victim')
  expect(await run(['truncate', directory, '--yes'])).toMatchObject(success)
  using storage = RaftStorage.open(directory)
  expect([storage.log.firstIndex, storage.log.lastIndex]).toEqual([1, 5])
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
