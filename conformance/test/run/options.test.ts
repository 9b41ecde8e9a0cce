/** Checks the parsing of the command line. */
import { expect, test } from 'vitest'
import { CommandLineError, parseOptions } from '../../src/run/options.ts'

const program = ['--setup', 'a', '--workload', 'a', '--check', 'a']
const command = ['--command', 'a', '--replay', 'a', '--known', 'a']

test.each([
  ['setup', program],
  ['workload', program],
  ['check', program],
  ['command', command],
  ['replay', command],
  ['known', command],
  ['filesystem', ['--filesystem', 'posix']],
  ['recorder', ['--recorder', 'node']],
])('refuses a second --%s', (name, args) => {
  const parse = () => parseOptions([...args, `--${name}=b`])
  expect(parse).toThrow(CommandLineError)
  expect(parse).toThrow(`Expected at most one --${name}, got 2`)
})

test('collects repeatable options, and lets a later seed replace an earlier one', () => {
  const args = [...program, '--volatile', 'a', '--volatile', 'b', '--seed', '1', '--seed', '2']
  expect(parseOptions(args)).toMatchObject({ volatile: ['a', 'b'], seed: 2 })
})

test.each([
  [['--update-known', '--known=a'], 'requires a store and --known FILE'],
  [['a.ts', '--prune-known'], 'requires a store and --known FILE'],
  [['a.ts', '--known=a', '--update-known', '--bail'], '--update-known excludes --bail'],
  [['a.ts', '--known=a', '--update-known', '--prune-known'], '--update-known excludes --prune-known'],
  [['a.ts', '--known=a', '--prune-known', '--seed=2'], '--prune-known excludes --seed'],
  [['a.ts', '--seed='], 'Invalid --seed ""'],
  [['a.ts', '--jobs=0'], 'Invalid --jobs "0": expected a positive integer'],
  [['a.ts', '--jobs=1.5'], 'Invalid --jobs "1.5"'],
])('refuses %j', (args, message) => {
  expect(() => parseOptions(args)).toThrow(message)
})
