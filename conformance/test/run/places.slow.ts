/** Checks that a finding names the place at which the store made the call, or else no place. */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { crashTest, known, projectPath } from '../support/command.ts'
import { powerLoss } from '../support/python.ts'

const adapter = projectPath('conformance/test/stores/planted-places.ts')
const lines = readFileSync(adapter, 'utf8').split('\n')

const run = (style: string, ...args: string[]) =>
  crashTest([adapter, '--effort=0.02', ...args], { ...process.env, STYLE: style })

const placeOf = (style: string) => ({
  file: relative('.', adapter),
  line: 1 + lines.findIndex((line) => line.endsWith(`place: ${style}`)),
})

const isLostWrite = ({ cause }: { cause: string }) =>
  cause === 'append leaves its write to store/log unsynced'

test.each(['blocking', 'callback', 'handle'])('names the line of a lost %s write in TypeScript', (style) => {
  const { findings, output } = run(style, '--fault=power-loss', '--bail')
  expect(findings.find(isLostWrite)?.call?.frames[0], output).toMatchObject(placeOf(style))
  expect(output).toContain(`planted-places.ts:${placeOf(style).line}`)
})

test('names the line of a call that failed, also in a replay', () => {
  const { findings, output } = run('ignoring', '--fault=io-errors', '--effort=0.1')
  const finding = findings.find(({ cause }) => cause.includes('a failed write of store/log'))
  expect(finding?.call?.frames[0], output).toMatchObject(placeOf('ignoring'))
  const replayed = run('ignoring', `--replay=${finding?.replay.split(' ').at(-1)}`)
  expect(replayed.findings[0]?.call).toEqual(finding?.call)
})

test('names no place behind a stream or in an interpreter', () => {
  for (const { findings, output } of [
    run('stream', '--fault=power-loss', '--bail'),
    powerLoss('no-sync', '--bail'),
  ]) {
    expect(findings[0]?.cause, output).toMatch(/unsynced/)
    expect(findings[0]?.call).toBeUndefined()
  }
})

test('a place is no part of a baseline, and a known finding gets none', () => {
  const { findings } = run('blocking', '--fault=power-loss')
  const moved = run('callback', '--fault=power-loss', known(findings.filter(isLostWrite)))
  expect(moved.findings.find(isLostWrite), moved.output).toMatchObject({ known: '' })
  expect(moved.findings.find(isLostWrite)?.call).toBeUndefined()
})

function testGoProgram(flags: readonly string[], env = process.env) {
  const program = join(temporaryDirectory(), 'program')
  execFileSync('go', [
    'build',
    ...flags,
    '-o',
    program,
    projectPath('conformance/test/stores/planted-places.go'),
  ])
  const check = 'while read -r n; do grep -aqx $n log || exit; done'
  return crashTest(['--setup', ': > log', '--workload', program, '--check', check, '--bail'], env)
}

test("names an unmodified Go program's functions, unless it is stripped", () => {
  expect(testGoProgram([]).findings[0]?.call?.frames).toEqual([
    { function: 'main.appendLine' },
    { function: 'main.main' },
  ])
  const stripped = testGoProgram(['-ldflags=-s'])
  expect([stripped.status, stripped.findings[0]?.call]).toEqual([1, undefined])
})

test('a finding stands if strace cannot take stacks', () => {
  const directory = temporaryDirectory()
  const real = String(execFileSync('sh', ['-c', 'command -v strace'])).trim()
  const script = `#!/bin/sh\nfor word; do [ "$word" != -k ] || exit 1; done\nexec ${real} "$@"\n`
  writeFileSync(join(directory, 'strace'), script, { mode: 0o755 })
  const { status, findings } = testGoProgram([], {
    ...process.env,
    PATH: `${directory}:${process.env['PATH']}`,
  })
  expect([status, findings[0]?.call]).toEqual([1, undefined])
})

test('names the functions of a Rust store behind the line protocol', () => {
  const directory = temporaryDirectory()
  const template = projectPath('conformance/examples/rust')
  const source = readFileSync(join(template, 'src/main.rs'), 'utf8')
  const manifest = readFileSync(join(template, 'Cargo.toml'), 'utf8')
  writeFileSync(
    join(directory, 'main.rs'),
    source.replaceAll(/\.sync_(all|data)\(\)/g, '.metadata().map(drop)'),
  )
  writeFileSync(join(directory, 'Cargo.toml'), `${manifest}\n[[bin]]\nname = "store"\npath = "main.rs"\n`)
  const env = { ...process.env, RUSTFLAGS: '-C force-frame-pointers=yes' }
  execFileSync('cargo', ['build', '--quiet'], { cwd: directory, env })
  const command = join(directory, 'target/debug/store')
  const { findings, output } = crashTest([
    '--command',
    command,
    '--fault=power-loss',
    '--effort=0.02',
    '--bail',
  ])
  expect(findings[0]?.call?.frames, output).toEqual(
    ['<store::Store>::set', 'store::handle', 'store::main'].map((name) => ({ function: name })),
  )
})

test('names the functions of a Go store behind the line protocol', () => {
  const command = join(temporaryDirectory(), 'store')
  execFileSync('go', ['build', '-o', command, projectPath('conformance/test/stores/planted-places.go')])
  const { findings, output } = crashTest([
    '--command',
    `${command} serve`,
    '--fault=power-loss',
    '--effort=0.02',
    '--bail',
  ])
  expect(findings[0]?.call?.frames[0], output).toEqual({ function: 'main.appendLine' })
})
