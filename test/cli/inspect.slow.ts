/** Tests the read-only commands: inspect, verify and dump. */
import { execFileSync } from 'node:child_process'
import {
  chmodSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { LmdbStateMachine } from '../../src/state/kv/index.ts'
import { LmdbEnvironment } from '../../src/storage/lmdb/index.ts'
import { openLog } from '../../src/storage/log/index.ts'
import { openLmdbLog, openLmdbLogIn } from '../../src/storage/log/lmdb/index.ts'
import { PaxosStorage } from '../../src/storage/paxos/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { testAsNobody } from '../support/test-as-nobody.ts'
import { run, worldReadableDirectory } from './command.ts'
import { corruptText, startNode, stoppedNode } from './nodes.ts'

/** Reads every file except the lock files, which a running owner updates in the background. */
function readFiles(directory: string): Record<string, string> {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true })
  return Object.fromEntries(
    files
      .filter((file) => file.isFile() && file.name !== 'holdfast.lock')
      .map((file) => join(file.parentPath, file.name))
      .map((path) => [path, readFileSync(path).toString('latin1')]),
  )
}

test('inspect prints the vote and indexes of a node, as text and as JSON', async () => {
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
    'newest  index 20, term 2',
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

test('inspect, verify and dump recognize Paxos storage in LMDB and ignore other databases', async () => {
  const directory = temporaryDirectory()
  const environment = LmdbEnvironment.open(directory, { create: true })
  environment.openDatabase('application-data', { create: true })
  const storage = new PaxosStorage<unknown>({ log: openLmdbLogIn(environment, 'orders', { create: true }) })
  storage.setPromise({ configId: 1, n: 2, priority: 3, pid: 4 })
  storage.appendEntries(['a', { b: 1 }])
  storage.setDecidedIdx(1)
  storage.close()
  environment.close()
  const [inspected, verified, dumped] = await Promise.all(
    ['inspect', 'verify', 'dump'].map((command) => run([command, directory])),
  )
  expect(inspected?.stdout).toMatch(/promise +config id 1, n 2, priority 3, pid 4\n/)
  expect(inspected?.stdout).toMatch(/decided index +1\n/)
  expect(verified?.stdout).toBe(
    `ok   ${directory}, log "orders": Paxos storage: 2 entries, no corruption\n     position: next index 2; decided index 1\n`,
  )
  expect(dumped?.stdout).toBe('index 0  bytes 2  data "a"\nindex 1  bytes 6  data {"b":1}\n')
})

test('verify accepts an LMDB state machine by its own directory or its generation directory', async () => {
  const directory = join(await stoppedNode({ Machine: LmdbStateMachine }), 'state')
  const generation = join(directory, 'gen-00000001')
  for (const path of [directory, generation]) {
    expect(await run(['verify', path])).toEqual({
      code: 0,
      stdout: `ok   ${path}: state machine on LMDB: 30 keys, no corruption\n`,
      stderr: '',
    })
  }
})

testAsNobody(
  'another user who is given read access can inspect, verify and dump a running node without changing it (needs a world-readable checkout)',
  async () => {
    const { directory, takeSnapshot, machine, add, close } = await startNode({
      directory: join(worldReadableDirectory(), 'node-1'),
    })
    await add(20)
    await takeSnapshot()
    await add(1)
    await machine.flush()
    execFileSync('chmod', ['-R', 'go+rX', directory])
    const before = readFiles(directory)
    const results = await Promise.all(
      ['inspect', 'verify', 'dump'].map((command) => run([command, directory], { isNobody: true })),
    )
    expect(results.map(({ code }) => code)).toEqual([0, 0, 0])
    expect(results[0]?.stdout).toMatch(new RegExp(`Raft storage, open in process ${process.pid} .*on host`))
    expect(readFiles(directory)).toEqual(before)
    await close()
  },
)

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
  const entry = 'index 29  term 2  kind command  bytes 9  data'
  expect(plain.stdout).toBe(`${entry} "value 29."\n`)
  expect(decoded.stdout).toBe(`${entry} {"kind":"command","index":29,"length":9}\n`)
  expect(JSON.parse(json.stdout)).toMatchObject({ index: 29, base64: expect.any(String) })
  expect(wrong).toMatchObject({ code: 2, stderr: expect.stringContaining('Cannot load the decoder') })
})

test('commands exit with 1 on corruption, report it in JSON, and print the readable data', async () => {
  const directory = await stoppedNode()
  corruptText(directory, 'value 25.')
  const [inspected, verified, dumped] = await Promise.all(
    ['inspect', 'verify', 'dump'].map((command) => run([command, directory, '--json'])),
  )
  expect([inspected, verified, dumped].map((results) => results?.code)).toEqual([1, 1, 1])
  const corruption = { error: 'HOLDFAST_CORRUPTION', file: 'segment-0000000001', offset: expect.any(Number) }
  expect(JSON.parse(inspected?.stdout ?? '').stores[0].summary).toMatchObject({
    corruption: corruption,
    term: 2,
  })
  expect(JSON.parse(verified?.stdout ?? '').stores[0].errors[0]).toMatchObject(corruption)
  const lines = (dumped?.stdout ?? '')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  expect(lines.map(({ index, error }) => index ?? error)).toEqual([
    16,
    17,
    18,
    19,
    20,
    21,
    'HOLDFAST_CORRUPTION',
    'HOLDFAST_CORRUPTION',
    'HOLDFAST_CORRUPTION',
  ])
  expect(lines[5].message).toContain('entries 21 to 30 are lost')
})

test('verify names a corrupt checkpoint', async () => {
  const { directory, machine, add, close } = await startNode()
  await add(1000)
  await machine.checkpoint()
  await close()
  const state = join(directory, 'state')
  corruptText(state, 'value 999.')
  expect(await run(['verify', state])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('checkpoint-0000000001 is truncated or has a checksum mismatch'),
  })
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

test.each<[string, (directory: string) => void]>([
  ['truncated', (directory) => truncateSync(join(directory, 'segment-0000000001'), 500)],
  ['empty', (directory) => truncateSync(join(directory, 'segment-0000000001'), 0)],
  ['missing', (directory) => rmSync(join(directory, 'segment-0000000001'))],
  ['overwritten', (directory) => writeFileSync(join(directory, 'segment-0000000001'), 'x'.repeat(10_000))],
])('commands exit with 1 and no stack trace if a segment is %s', async (_, corrupt) => {
  const directory = temporaryDirectory()
  const log = openLog(directory, { create: true, segmentBytes: 65_536 })
  log.writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])
  log.close()
  for (const name of readdirSync(directory))
    if (name.startsWith('segment-') && name !== 'segment-0000000001') rmSync(join(directory, name))
  corrupt(directory)
  const results = await Promise.all(['inspect', 'verify', 'dump'].map((command) => run([command, directory])))
  expect(results.map(({ code }) => code)).toEqual([1, 1, 1])
  expect(results.map(({ stderr }) => stderr).join('')).not.toContain('    at ')
})

test('verify exits with 1 if data.mdb is not an LMDB database', async () => {
  const directory = temporaryDirectory()
  openLmdbLog(directory, { create: true }).close()
  writeFileSync(join(directory, 'data.mdb'), 'not a database '.repeat(1000))
  expect(await run(['verify', directory])).toMatchObject({ code: 1, stderr: '' })
})

testAsNobody(
  'verify exits with 2 for a wrong path and 3 without permission, and creates nothing (needs a world-readable checkout)',
  async () => {
    const directory = worldReadableDirectory()
    const hidden = join(directory, 'hidden')
    openLog(hidden, { create: true }).close()
    mkdirSync(join(directory, 'empty'))
    chmodSync(hidden, 0)
    writeFileSync(join(directory, 'file'), '')
    const paths = ['none', 'empty', 'file', 'hidden'].map((name) => join(directory, name))
    const results = await Promise.all(paths.map((path) => run(['verify', path], { isNobody: true })))
    chmodSync(hidden, 0o700)
    expect(results.map(({ code }) => code)).toEqual([2, 2, 2, 3])
    expect(results[1]?.stderr).toContain('No store found in')
    expect(readdirSync(join(directory, 'empty'))).toEqual([])
  },
)

test('verify succeeds while an LMDB log commits and trims continuously', async () => {
  const directory = temporaryDirectory()
  using log = openLmdbLog(directory, { create: true })
  const entry = (index: number) => Buffer.alloc(20_000, `${index};`)
  const append = () =>
    log.writeSync([
      { kind: 'append', entries: [entry(log.nextIndex)] },
      { kind: 'trim', upTo: Math.max(0, log.nextIndex - 999) },
    ])
  while (log.nextIndex < 1000) append()
  let isDone = false
  const result = run(['verify', directory]).finally(() => {
    isDone = true
  })
  for (; !isDone; await setImmediate()) append()
  expect(await result).toMatchObject({ code: 0, stdout: expect.stringContaining('1000 entries') })
})

test('verify shows progress on a terminal', async () => {
  const nodeFlags = ['--import=data:text/javascript,process.stderr.isTTY=true']
  expect((await run(['verify', await stoppedNode()], { nodeFlags })).stderr).toMatch(/\d+% Verifying/)
})
