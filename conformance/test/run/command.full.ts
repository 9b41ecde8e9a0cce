/** Checks that the command finds planted bugs, and tests real stores in Go and Rust. */
import { execFileSync, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { commandUrl } from '../../dist/adapters/index.js'
import { crashTest, projectPath } from '../support/command.ts'
import { find, recorders } from '../support/find.ts'
import { powerLoss, store } from '../support/python.ts'

test.each([
  ['partial-checksum', 'power-loss'],
  ['keep-torn-tail', 'power-loss'],
  ['no-recovery-sync', 'power-loss'],
  ['stuck-rotation', 'power-loss'],
  ['ignore-sync-error', 'io-errors'],
  ['ignore-short-write', 'io-errors'],
  ['read-error-is-end', 'io-errors'],
])('detects the bug %s in mode %s', async (bug, mode) => {
  expect(await find(mode, 'log', await commandUrl(store(bug)), 'strace')).toBeDefined()
})

test.each(['1', '2', '3'])('finds a reply that precedes its sync, with seed %s', (seed) => {
  const { findings } = powerLoss('late-sync', '--seed', seed)
  expect(findings).toMatchObject([
    { violation: { rule: 'lost' }, cause: expect.stringContaining('store/#.log') },
  ])
})

test.each(recorders.flatMap((recorder) => ['1', '2', '3'].map((seed) => [recorder, seed])))(
  '%s finds a JavaScript store that does not await its sync, with seed %s',
  (recorder, seed) => {
    const url = new URL('../stores/planted-file.mjs?bug=unawaited-sync', import.meta.url).href
    const { findings } = crashTest([
      url,
      '--fault',
      'power-loss',
      '--effort',
      '0.04',
      '--seed',
      seed,
      '--recorder',
      recorder,
    ])
    expect(findings).toContainEqual(
      expect.objectContaining({ cause: expect.stringContaining('no directory sync') }),
    )
  },
)

test('passes a correct store after the same work, however slow it is', () => {
  const [fast, slow] = ['', 'slow'].map((speed) => {
    const { status, output, results } = crashTest(['--command', store(speed), '--effort', '0.05'])
    expect(status, output).toBe(0)
    return Object.fromEntries(results.map(({ id, counts }) => [id, counts]))
  })
  expect(slow).toEqual(fast)
})

test('passes the Rust example', () => {
  const cwd = projectPath('conformance/examples/rust')
  const target = projectPath('node_modules/.cache/rust-example')
  execFileSync('cargo', ['build', '--quiet', '--target-dir', target], { cwd })
  const run = crashTest(['--command', `'${target}/debug/holdfast-example'`, '--effort', '0.05'])
  expect(run.status, run.output).toBe(0)
})

function buildGoAdapter(name: string): string {
  const program = join(temporaryDirectory(), 'adapter')
  execFileSync('go', ['build', '-o', program, `./${name}`], { cwd: projectPath('scripts/third-party/go') })
  return program
}

test('passes bbolt through the Go package, unless it skips its syncs', () => {
  const program = buildGoAdapter('bbolt')
  const hello = JSON.parse(String(execFileSync(program, { input: '{"call":"hello"}' })))
  expect(hello).toMatchObject({ kind: 'key-value', calls: ['delete', 'setAll', 'get'] })
  const options = ['--fault', 'power-loss', '--effort', '0.1']
  const safe = crashTest(['--command', program, ...options])
  expect(safe.status, safe.output).toBe(0)
  const unsafe = crashTest(['--command', `${program} -no-sync`, ...options])
  expect(unsafe.status, unsafe.output).toBe(1)
  expect(unsafe.output).toContain('write to store/bolt.db')
})

function runGo(code: string, input = '') {
  const source = join(temporaryDirectory(), 'main.go')
  writeFileSync(source, `package main\n${code}`)
  return spawnSync('go', ['run', source], { cwd: projectPath('conformance/go'), input, encoding: 'utf8' })
}

test.each([
  [
    '(store) Delete([]byte)',
    'store',
    'the method Delete of main.store must have the type func(string) error',
  ],
  ['(*store) Delete(string)', 'store', 'open must return *main.store'],
  ['(store) Delete(string)', 'kvstore.Store', 'open must return a concrete type'],
])('the Go package refuses to leave %s untested if open returns %s', (method, result, message) => {
  const { stderr } = runGo(`import "holdfast/conformance/kvstore"
    type store struct{ kvstore.Store }
    func ${method} error { return nil }
    func main() { kvstore.Serve("mine", func(string, int) (${result}, error) { return store{}, nil }) }`)
  expect(stderr).toContain(message)
})

test('the Go package and the Python example do not acknowledge a call that they lack', () => {
  const input = `{"call":"open","directory":"${temporaryDirectory()}"}\n{"call":"purge"}\n`
  const code = `import ("github.com/hashicorp/raft"; "holdfast/conformance/raftstore")
    type store struct{ *raft.InmemStore }
    func (store) Close() error { return nil }
    func open(string, int) (raftstore.Store, error) { return store{raft.NewInmemStore()}, nil }
    func main() { raftstore.Serve("mine", open) }`
  expect(runGo(code, input).stdout).toContain('unexpected call purge')
  const example = projectPath('conformance/examples/log.py')
  expect(String(execFileSync('python3', [example], { input }))).toContain('unexpected call purge')
})

test('finds the sealed segment of raft-wal through the Go package', () => {
  const program = buildGoAdapter('raft-wal')
  const { output } = crashTest(['--command', program, '--fault', 'power-loss', '--effort', '0.15'])
  // It rotates in the background, so a close can interrupt the rotation just as a crash does.
  expect(output).toMatch(/\d\. append.* threw Error: segment is sealed/)
})
