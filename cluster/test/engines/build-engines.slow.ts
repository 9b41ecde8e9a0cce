/** Runs the engine build in a copy of its script, with stand-ins for the toolchains. */

import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../../../test/support/needs.ts'

/** Builds with only `tools` on the PATH. Each is the body of a shell script. */
function build(tools: Record<string, string>) {
  needs('a POSIX shell')
  const root = mkdtempSync(join(tmpdir(), 'holdfast-build-'))
  onTestFinished(() => rmSync(root, { recursive: true }))
  for (const name of ['bin', 'engines/etcd-raft', 'engines/omnipaxos'])
    mkdirSync(join(root, name), { recursive: true })
  for (const [name, body] of Object.entries(tools))
    writeFileSync(join(root, 'bin', name), `#!/bin/sh\n${body}\n`, { mode: 0o755 })
  const script = join(root, 'scripts/build-engines.ts')
  cpSync('cluster/scripts/build-engines.ts', script)
  cpSync('cluster/package.json', join(root, 'package.json'))
  const env = { PATH: join(root, 'bin'), ROOT: root }
  const { status, stderr } = spawnSync(process.execPath, [script], {
    env,
    encoding: 'utf8',
  })
  expect(status).toBe(0)
  return { root, lines: stderr.trimEnd().split('\n') }
}

const rustc = (version: string) => `[ "$1" = --version ] && echo rustc ${version} || echo "$ROOT/target"`
const cargo = 'printf "error: the compiler ran\\nmore\\n" >&2; exit 1'

test.each([
  ['missing toolchains', {}, 'go was not found', 'rustc was not found'],
  ['old toolchains', { go: 'echo go1.26.8', rustc: rustc('1.99.0'), cargo }, 'too old', 'too old'],
  [
    'a failed download and a missing target',
    {
      go: '[ "$1" = version ] && echo go1.27.0 || { printf "downloading\\nnot available\\n" >&2; exit 1; }',
      rustc: rustc('1.100.0'),
      cargo,
    },
    'not available',
    'target is not installed',
  ],
])('%s cost one line each', (_, tools, goReason, rustReason) => {
  expect(build(tools).lines).toEqual([expect.stringContaining(goReason), expect.stringContaining(rustReason)])
})

test('adds the WebAssembly target with rustup before it compiles', () => {
  const { root, lines } = build({ rustc: rustc('1.100.0'), cargo, rustup: 'echo "$@" >"$ROOT/target"' })
  expect(readFileSync(join(root, 'target'), 'utf8')).toBe('target add wasm32-unknown-unknown\n')
  expect(lines[1]).toContain('the compiler ran')
})

test('the prepack script fails without the engines', () => {
  const { root } = build({})
  const { prepack } = JSON.parse(readFileSync('cluster/package.json', 'utf8')).scripts
  symlinkSync(process.execPath, join(root, 'bin/node'))
  const options = { cwd: root, env: { PATH: join(root, 'bin') }, shell: true, encoding: 'utf8' } as const
  expect(spawnSync(prepack, options)).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('Install Go'),
  })
})
