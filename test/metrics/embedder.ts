/** Runs the program of docs/metrics.md that keeps a failure visible. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, vi } from 'vitest'
import { namedSnippet } from '../support/document-examples.ts'
import { eventually } from '../support/eventually.ts'
import { freeAddress } from '../support/free-ports.ts'

/** Appends three entries per run, and then waits. */
const engine = `export async function runEngine(storage) {
  const { lastLogId } = await storage.recover()
  console.log('recovered', lastLogId.index)
  for (const index of [1, 2, 3].map((step) => lastLogId.index + step)) {
    const entries = [{ index, term: 1, kind: 'command', data: Buffer.from('a') }]
    await storage.save({ hardState: { currentTerm: 1, votedFor: undefined }, entries })
    console.log('ack', index)
  }
  await new Promise(() => {})
}`

/** @param code A module that exports the `runEngine` which the program declares. */
export async function startNode(
  project: string,
  variables: Readonly<Record<string, string>> = {},
  code = engine,
) {
  const program = namedSnippet('docs/metrics.md', 'node.ts')
  writeFileSync(join(project, 'node.ts'), `import { runEngine } from './my-engine.mjs'\n${program}`)
  writeFileSync(join(project, 'my-engine.mjs'), code)
  const url = new URL(`http://${await freeAddress()}/metrics`)
  const env = { ...process.env, METRICS_PORT: url.port, ...variables }
  const child = spawn(process.execPath, ['node.ts'], {
    cwd: project,
    env,
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  const exited = once(child, 'exit')
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await exited
  })
  let stdout = ''
  child.stdout.on('data', (data) => {
    stdout += data
  })
  return {
    pid: child.pid ?? Number.NaN,
    target: url.host,
    prints: (text: string) => eventually(() => expect(stdout).toBe(text)),
    exports: (sample: RegExp) =>
      vi.waitFor(async () => expect(await (await fetch(url)).text()).toMatch(sample), 60_000),
  }
}
