/** Runs the example `own-database`, and kills its machine under an `Applier`. The seed does not fix the exact moment. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { createRandom } from '../../../failpoints/index.ts'
import { run } from '../../cli/command.ts'
import {
  documentedOutput,
  examples,
  newProject,
  read,
  root,
  run as runExample,
} from '../../support/document-examples.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { isFullRun } from '../../support/repetitions.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { execute, installSqlite } from './install.ts'

const killsPerStep = isFullRun ? 10 : 2

beforeAll(installSqlite)

test('the example resumes after a restart, and rebuilds a lost database', async () => {
  const { stdout } = await execute(process.execPath, ['examples/own-database/main.ts'])
  expect(stdout.trimEnd().split('\n')).toEqual([
    'The database resumes after entry 0: empty',
    'An overdraft is rolled back: CHECK constraint failed: balance >= 0',
    'The database resumes after entry 4: ada 70, grace 130',
    'The database resumes after entry 2: ada 100, grace 100',
    'The log has brought it up to date: ada 70, grace 130',
  ])
})

test('the program of docs/own-database.md runs on a copy of the machine', () => {
  const [page, project] = ['docs/own-database.md', newProject()]
  symlinkSync(
    join(root, 'examples/own-database/node_modules/better-sqlite3'),
    join(project, 'node_modules/better-sqlite3'),
  )
  const [, machine] = /^cp node_modules\/holdfast\/(\S+) \.$/m.exec(read(page))
  writeFileSync(join(project, 'sqlite-machine.ts'), read(machine))
  const [{ code }] = examples(page)
  expect(runExample(code, project)).toMatchObject({ status: 0, stdout: documentedOutput(page, code) })
})

/**
 * Kills the worker in the second round, after `share` of the time that `step` took in the first. Returns the last
 * step that it has begun, and the last length that it has acknowledged.
 */
async function runUntilKilled(protocol: string, home: string, step: string, share: number) {
  const worker = 'test/package/examples/own-database-worker.ts'
  const child = spawn(process.execPath, [worker, protocol, home])
  onTestFinished(() => void child.kill('SIGKILL'))
  const ended = Promise.all([once(child, 'close'), text(child.stderr)])
  let [lastStep, acknowledged, startedAt, durationMs] = ['', 0, Number.NaN, Number.NaN]
  for await (const line of createInterface(child.stdout)) {
    const [name, length] = line.split(' ')
    acknowledged = Number(length)
    lastStep = name
    if (Number.isNaN(durationMs)) durationMs = performance.now() - startedAt
    if (name !== step) continue
    if (Number.isNaN(startedAt)) startedAt = performance.now()
    else if (share * durationMs < 1) child.kill('SIGKILL')
    else void setTimeout(share * durationMs).then(() => child.kill('SIGKILL'))
  }
  const [[, signal], stderr] = await ended
  expect(signal, stderr).toBe('SIGKILL')
  return { lastStep, acknowledged }
}

/** A kill that comes too late is repeated with half the delay. */
async function killDuring(protocol: string, home: string, step: string, share: number): Promise<number> {
  for (let attempt = 0; attempt < 30; attempt++) {
    const { lastStep, acknowledged } = await runUntilKilled(protocol, home, step, share / 2 ** attempt)
    if (lastStep === step) return acknowledged
  }
  throw new Error(`No kill has interrupted the step "${step}"`)
}

async function checkNode(protocol: string, directory: string, acknowledged: number): Promise<void> {
  const { openNode } = await import('./own-database-node.ts')
  const node = await openNode[protocol](directory)
  await using applier = node.applier
  function expectEachCommandOnce(last: number): void {
    const query = (sql: string) => node.machine.database.prepare(sql).pluck().all()
    expect(applier.applied.index).toBe(last)
    expect(query('PRAGMA integrity_check')).toEqual(['ok'])
    const numbers = Array.from({ length: last }, (_, at) => at + 1)
    expect([query('SELECT n FROM rows'), query('SELECT revision FROM rows')]).toEqual([numbers, numbers])
    expect(query('SELECT sum FROM total')).toEqual([(last * (last + 1)) / 2])
  }
  expect(node.length()).toBeGreaterThanOrEqual(acknowledged)
  expectEachCommandOnce(applier.applied.index)
  await node.extendTo(node.length() + 1)
  await node.apply()
  expectEachCommandOnce(node.length())
}

test.for(['Raft', 'Paxos'])(
  `under %s, the machine survives SIGKILL in each step (seed ${testSeed})`,
  async (protocol) => {
    const home = temporaryDirectory()
    const random = createRandom(testSeed)
    for (let kills = 0; kills < killsPerStep; kills++)
      for (const step of ['apply', 'compact', 'install', 'restore']) {
        const acknowledged = await killDuring(protocol, home, step, random())
        const { code, stdout, stderr } = await run(['verify', join(home, 'follower')])
        expect(code, stdout + stderr).toBe(0)
        // Check copies, so that the next worker has to recover too. Without its database, a node uses its snapshot.
        for (const hasDatabase of [true, false]) {
          const copy = join(home, 'copy')
          cpSync(join(home, 'follower'), copy, { recursive: true })
          if (!hasDatabase) rmSync(join(copy, 'state'), { recursive: true })
          await checkNode(protocol, copy, acknowledged)
          rmSync(copy, { recursive: true })
        }
      }
  },
)
