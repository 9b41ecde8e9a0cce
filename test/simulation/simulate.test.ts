/** Checks that `simulate` detects typical bugs in application state machines. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import typescript from 'typescript'
import { expect } from 'vitest'
import { type SimulationError, simulate } from '../../src/simulation/index.ts'
import { caught, type Put, Puts } from '../cluster/test-cluster.ts'
import { engineTest } from '../engines/engine-test.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

const commands = (random: () => number): Put => ({
  key: `${Math.floor(random() * 9)}`,
  value: 'x'.repeat(random() * 5000),
})

const bugs: Record<string, readonly [machine: () => Puts, expected: RegExp]> = {
  'apply is nondeterministic': [
    () =>
      new (class extends Puts {
        override apply(put: Put): number {
          return super.apply(put) + Math.random()
        }
      })(),
    /command \d+ returned [\d.]+ on member \d but [\d.]+ on member \d\. Check that `apply` is deterministic/,
  ],
  'load restores only part of the state': [
    () =>
      new (class extends Puts {
        override async load(data: AsyncIterable<Uint8Array>): Promise<void> {
          await super.load(data)
          this.values.clear()
        }
      })(),
    /`save` returned different bytes\. Check that `load` restores the entire state/,
  ],
  'apply throws': [
    () =>
      new (class extends Puts {
        override apply(put: Put): number {
          if (put.key === '7') throw new Error('no sevens')
          return super.apply(put)
        }
      })(),
    /member \d stopped: State machine threw at index \d+: no sevens/,
  ],
}

engineTest.each(Object.entries(bugs))('reports a minimized trace when %s', async (_, [machine, expected]) => {
  const error = (await caught(simulate({ machine, commands, seed: 1, seeds: 50 }))) as SimulationError
  expect(error.message).toMatch(expected)
  expect(error.message.split('\n').length).toBeLessThan(15)
})

engineTest('the same seed reproduces the same trace', async () => {
  const [machine] = bugs['apply throws'] as readonly [() => Puts, RegExp]
  const failureMessage = async (): Promise<unknown> =>
    ((await caught(simulate({ machine, commands, seed: 3, seeds: 50 }))) as SimulationError).message
  expect(await failureMessage()).toBe(await failureMessage())
})

engineTest('the simulation example in docs/cluster.md runs', () => {
  const [, code = ''] =
    /^```ts stock\.test\.ts\n(.*?)^```$/ms.exec(readFileSync('docs/cluster.md', 'utf8')) ?? []
  const cwd = temporaryDirectory()
  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(resolve('.'), join(cwd, 'node_modules/holdfast'))
  const { ES2022: target } = typescript.ScriptTarget
  const compilerOptions = { target, module: typescript.ModuleKind.ESNext }
  writeFileSync(join(cwd, 'stock.mjs'), typescript.transpileModule(code, { compilerOptions }).outputText)
  execFileSync(process.execPath, ['stock.mjs'], { cwd })
})
