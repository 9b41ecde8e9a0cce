import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** Runs `program` as an ES module in a child process and returns the native modules it loaded. */
function loadedBy(program: string): string[] {
  const { stdout, stderr } = spawnSync(
    process.execPath,
    [
      '--input-type=module',
      '-e',
      `${program}; console.log(process.report.getReport().sharedObjects.join('\\n'))`,
    ],
    { encoding: 'utf8' },
  )
  expect(stderr).toBe('')
  expect(stdout).toContain('libc')
  return stdout.split('\n').filter((path) => path.endsWith('.node'))
}

const url = (entry: string): URL => pathToFileURL(`dist/src/api/${entry}.js`)

test.each(['holdfast', 'raft', 'paxos', 'kv', 'lmdb', 'metrics'])(
  'importing %s loads no native module',
  (entry) => {
    expect(loadedBy(`await import('${url(entry)}')`)).toEqual([])
  },
)

test('every entry point loads without the cluster', () => {
  const cwd = temporaryDirectory()
  const filter = (path: string) => !/\.(map|ts|wasm)$/.test(path)
  cpSync('dist', join(cwd, 'dist'), { recursive: true, filter })
  cpSync('package.json', join(cwd, 'package.json'))
  mkdirSync(join(cwd, 'node_modules'))
  for (const name of ['cbor-x', 'commander', 'prom-client'])
    symlinkSync(resolve('node_modules', name), join(cwd, 'node_modules', name))
  const fails = (file: string) => spawnSync(process.execPath, [`dist/src/api/${file}`], { cwd }).status !== 0
  expect(
    readdirSync(join(cwd, 'dist/src/api'), { recursive: true, encoding: 'utf8' }).filter(
      (file) => file.endsWith('.js') && fails(file),
    ),
  ).toEqual([])
})

test('a log loads only the native module for the owner lock', () => {
  const use = `const { openLog } = await import('${url('holdfast')}');
    const log = openLog('${temporaryDirectory()}', { create: true });
    log.writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])`
  expect(loadedBy(use).map((path) => basename(path))).toEqual(['fs-native-extensions.node'])
})

test('code that was separated from its dependencies, as in a bundle, names that cause', () => {
  const cwd = temporaryDirectory()
  cpSync('dist', cwd, { recursive: true, filter: (path) => !/\.(map|ts|wasm)$/.test(path) })
  cpSync('node_modules/cbor-x', join(cwd, 'node_modules/cbor-x'), { recursive: true })
  writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }')
  const program = "import('./src/api/holdfast.js').then(({ openLog }) => openLog('log', { create: true }))"
  const { stderr } = spawnSync(process.execPath, ['-e', program], { cwd, env: {}, encoding: 'utf8' })
  expect(stderr).toContain('mark "holdfast" as external')
  expect(stderr).not.toContain('allowUnlocked')
})
