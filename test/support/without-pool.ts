import { once } from 'node:events'
import { basename } from 'node:path'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished } from 'vitest'
import { prepareProgram } from './program.ts'

/** Calls `run` of the module `scenario` in a child process, in which no pooled Buffer survives an `await`. */
export async function expectToRunWithoutPool(scenario: string, args: readonly string[]): Promise<void> {
  const program = await prepareProgram(['test/support/detach-pool.ts', scenario])
  const child = program.spawn([basename(scenario, '.ts'), ...args])
  onTestFinished(() => void child.kill('SIGKILL'))
  const [[code], stdout, stderr] = await Promise.all([
    once(child, 'close'),
    text(child.stdout as Readable),
    text(child.stderr as Readable),
  ])
  expect({ code, stdout }, stderr).toEqual({ code: 0, stdout: 'done\n' })
}
