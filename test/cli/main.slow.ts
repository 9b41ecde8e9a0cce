/** Tests the command line of `holdfast`, and what it reports about the host. */
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openLog } from '../../src/storage/log/index.ts'
import { openLmdbLog } from '../../src/storage/log/lmdb/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

test.each([
  ['', /^Usage: holdfast .*Exit codes/s],
  ['--help', /^Usage: holdfast .*Exit codes/s],
  ['--version', /^\d+\.\d+\.\d+\S*\n$/],
  ['help dump', /^Usage: holdfast dump .*--from/s],
  ...'init inspect verify dump'
    .split(' ')
    .map((name): [string, RegExp] => [`${name} --help`, new RegExp(`^Usage: holdfast ${name} `)]),
])('"holdfast %s" prints to standard output and exits with 0', async (line, output) => {
  const result = await run(line.split(' ').filter(Boolean))
  expect(result).toEqual({ code: 0, stdout: expect.stringMatching(output), stderr: '' })
})

test.each([
  ['constructor', 'unknown command'],
  ['__proto__', 'unknown command'],
  ['init', 'missing required argument'],
  ['init a b', 'too many arguments'],
  ['init a --json', "unknown option '--json'"],
  ['verify a --json --from 1', "unknown option '--from'"],
  ['verify a --json', 'does not exist'],
  ['dump a --from -1', 'non-negative integer'],
  ['dump a --to', 'argument missing'],
])('"holdfast %s" exits with 2 and changes nothing', async (line, problem) => {
  const cwd = temporaryDirectory()
  const result = await run(line.split(' '), { cwd })
  expect(result).toEqual({ code: 2, stdout: '', stderr: expect.stringMatching(`^holdfast: .*${problem}`) })
  expect(readdirSync(cwd)).toEqual([])
})

test.each([
  ['ext4', 0xef53, 1e6, /^$/],
  ['an almost full ext4', 0xef53, 1e4, /^holdfast: warning: .* 40960000 bytes free/],
  ['tmpfs', 0x01021994, 1e6, /^holdfast: warning: .* lost on reboot/],
  ['NFS', 0x6969, 1e6, /^holdfast: warning: .* network file system/],
])('init creates a store on %s, and warns if that is unsuitable', async (_, type, bavail, warning) => {
  const [hook, directory] = [join(temporaryDirectory(), 'statfs.cjs'), join(temporaryDirectory(), 'node')]
  const stats = JSON.stringify({ type, bavail, bfree: bavail, bsize: 4096, blocks: 1e6 })
  writeFileSync(hook, `require('node:fs').statfsSync = () => (${stats})`)
  const result = await run(['init', directory], { nodeFlags: ['--require', hook] })
  expect(result).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) })
  openLog(directory).close()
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
    stderr: expect.stringMatching(/^holdfast: Cannot load lmdb. Reinstall .* platform=plan9/),
  })
})

test('an invalid FAILPOINTS is a usage error', async () => {
  const result = await run(['init', 'a'], { cwd: temporaryDirectory(), env: { FAILPOINTS: 'x==' } })
  expect(result).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/^holdfast: .* FAILPOINTS: Invalid/),
  })
})
