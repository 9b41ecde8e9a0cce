/** Tests `holdfast doctor`, and the error reported when a native module fails to load. */
import { spawnSync } from 'node:child_process'
import { chownSync, cpSync, existsSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { expect, test, vi } from 'vitest'
import { diagnoseDirectory } from '../../src/cli/diagnose-directory.ts'
import { LogOnDisk } from '../../src/cli/stores/log-store.ts'
import { openLmdbLog } from '../../src/log/lmdb-log/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { run } from './command.ts'
import { corruptText, stoppedNode } from './nodes.ts'

interface Diagnosis {
  readonly subject: string
  readonly outcome: string
  readonly message: string
}

test('checks the machine, the disk and the stores without changing the directory', async () => {
  const directory = await stoppedNode()
  const before = readdirSync(directory)
  const { code, stdout } = await run(['doctor', directory, '--json'])
  const { diagnoses } = JSON.parse(stdout) as { diagnoses: Diagnosis[] }
  expect(diagnoses.filter(({ outcome }) => outcome === 'fail')).toEqual([])
  expect(diagnoses.map(({ subject }) => subject)).toEqual([
    ...['node', 'lmdb', 'etcd-raft', 'omnipaxos', 'store', 'store', 'store'],
    ...['file system', 'lock', 'sync', 'limits'],
  ])
  expect(diagnoses.find(({ subject }) => subject === 'store')?.message).toContain('contains Raft storage')
  expect(diagnoses.find(({ subject }) => subject === 'sync')?.message).toMatch(/200 synced writes .* p50 \d/)
  expect(code).toBe(0)
  expect(readdirSync(directory)).toEqual(before)
})

test('reports corruption, and a path that is a file', async () => {
  const [directory, file] = [await stoppedNode(), join(temporaryDirectory(), 'file')]
  corruptText(directory, 'value 25.')
  writeFileSync(file, '')
  const [corrupt, notDirectory] = await Promise.all([directory, file].map((path) => run(['doctor', path])))
  expect(corrupt).toMatchObject({ code: 1, stdout: expect.stringMatching(/^fail +store +.*is corrupt at/m) })
  expect(notDirectory).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^fail +directory +.* is a file/m),
  })
})

test('checks the nearest ancestor of a missing directory without creating it', async () => {
  const directory = join(temporaryDirectory(), 'volume', 'node-1')
  const { code, stdout } = await run(['doctor', directory])
  expect({ code, stdout }).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('does not exist: checking'),
  })
  expect(existsSync(join(directory, '..'))).toBe(false)
})

test.runIf(process.getuid?.() === 0)('reports a file owned by another user (needs root)', async () => {
  const directory = await stoppedNode()
  const [segment = ''] = readdirSync(directory).filter((name) => name.startsWith('segment-'))
  chownSync(join(directory, segment), 65_534, 65_534)
  const { code, stdout } = await run(['doctor', directory])
  expect({ code, stdout }).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('belongs to user 65534'),
  })
})

test('a command that needs lmdb exits with 3 if the native module fails to load', async () => {
  const [hook, directory] = [join(temporaryDirectory(), 'no-lmdb.cjs'), temporaryDirectory()]
  openLmdbLog(directory, { create: true }).close()
  const source = `const Module = require('node:module')
    const load = Module._load
    Module._load = (name, ...rest) => {
      if (name === 'lmdb') throw new Error('No native build was found for platform=plan9')
      return load(name, ...rest)
    }`
  writeFileSync(hook, source)
  expect(await run(['inspect', directory], { nodeFlags: ['--require', hook] })).toMatchObject({
    code: 3,
    stderr: 'holdfast: Cannot load lmdb. Run "holdfast doctor" for the cause and a fix\n',
  })
})

test('warns of a missing engine, and names the toolchain to install', async () => {
  const installed = temporaryDirectory()
  for (const path of ['package.json', 'dist/src', 'dist/failpoints'])
    cpSync(path, join(installed, path), { recursive: true })
  symlinkSync(resolve('node_modules'), join(installed, 'node_modules'))
  const { status, stdout } = spawnSync(
    process.execPath,
    [join(installed, 'dist/src/cli/main.js'), 'doctor'],
    { encoding: 'utf8' },
  )
  expect(stdout).toMatch(/^warn +etcd-raft +.*etcd-raft\.wasm\. Install Go/m)
  expect(stdout).toMatch(/^warn +omnipaxos +.*omnipaxos\.wasm\. Install Rust/m)
  expect(status).toBe(0)
})

test('closes a corrupt store', async () => {
  const directory = await stoppedNode()
  corruptText(directory, 'value 25.')
  using close = vi.spyOn(LogOnDisk.prototype, 'close')
  const diagnoses = await diagnoseDirectory(directory)
  expect(diagnoses).toContainEqual(expect.objectContaining({ subject: 'store', outcome: 'fail' }))
  expect(close).toHaveBeenCalled()
})
