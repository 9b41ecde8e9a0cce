import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { beforeAll, expect, test } from 'vitest'
import { createRandom } from '../../../failpoints/index.ts'
import { listSharedLogs, openSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { run } from '../../cli/command.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { isFullRun } from '../../support/repetitions.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { installExample } from './embed-example.ts'
import { execute } from './install.ts'
import type { WorkerEvent } from './multi-raft-worker.ts'

beforeAll(installExample, 600_000)

test('the example creates a group again under the name of a removed one', async ({ signal }) => {
  const { stdout } = await execute(process.execPath, ['examples/multi-raft/main.ts'], {
    signal,
  })
  expect(stdout).toContain('after a restart, orders has 3 commands and no snapshot')
  expect(stdout).toContain('after a restart, users has 50 commands and a snapshot')
  expect(stdout).toMatch(/^holdfast_failed\{.*\} 0$/m)
})

test('a node with 300 groups takes snapshots and restarts with 100 descriptors', async ({ signal }) => {
  const directory = join(temporaryDirectory(), 'node')
  SharedJournal.open(directory, { create: true }).close()
  const worker = [process.execPath, 'test/package/examples/restart-worker.ts', directory, '300']
  const { stdout, stderr } = await execute('sh', ['-c', 'ulimit -n 100 && exec "$@"', 'sh', ...worker], {
    signal,
  })
  expect({ stdout, stderr }).toEqual({ stdout: '300\n', stderr: '' })
})

async function expectVerified(directory: string): Promise<string> {
  const { code, stdout, stderr } = await run(['verify', directory])
  expect(code, stderr + stdout.replace(/^ok.*\n/gm, '')).toBe(0)
  return stdout
}

/**
 * Verifies the running node once it has removed some groups with snapshots, then kills and verifies it. Returns what
 * the worker has recorded.
 */
async function runAndKill(directory: string, seed: number): Promise<WorkerEvent[]> {
  const args = ['test/package/examples/multi-raft-worker.ts', directory, '200', `${seed}`]
  const child = spawn(process.execPath, args)
  const ended = Promise.all([text(child.stderr), once(child, 'exit')])
  try {
    let removals = 5 + (seed % 10)
    for await (const _ of createInterface({ input: child.stdout })) if (--removals === 0) break
    await expectVerified(directory)
  } finally {
    child.kill('SIGKILL')
  }
  expect(await ended).toEqual(['', [null, 'SIGKILL']])
  expect(await expectVerified(directory)).toContain(': snapshots: ')
  const lines = readFileSync(`${directory}.events`, 'utf8').split('\n')
  rmSync(`${directory}.events`)
  return lines.filter((line) => line.endsWith('}')).map((line) => JSON.parse(line))
}

test(`a node with 200 groups survives kills, and passes verify (seed ${testSeed})`, async () => {
  const directory = join(temporaryDirectory(), 'node')
  expect(await run(['init', '--shared', directory])).toMatchObject({ code: 0 })
  const random = createRandom(testSeed, 'kills')
  const acknowledged = new Map<string, string[]>()
  const [removing, removed] = [new Set<string>(), new Set<string>()]
  // A kill can find any number of groups between their removal and their creation.
  const liveIds = () => [...acknowledged.keys()].filter((id) => !removing.has(id))
  for (let round = 0; round < (isFullRun ? 4 : 2); round++) {
    const awaited = new Set(liveIds())
    for (const { kind, id, commands = [] } of await runAndKill(directory, Math.floor(1e9 * random()))) {
      const known = acknowledged.get(id) ?? []
      expect(removed.has(id), `the removed log ${id} is back`).toBe(false)
      if (kind === 'created' || kind === 'acknowledged') acknowledged.set(id, [...known, ...commands])
      if (kind === 'removing') removing.add(id)
      if (kind === 'removed') removed.add(id)
      if (kind !== 'recovered') continue
      expect(commands.filter((command) => !command.startsWith(`${id} `))).toEqual([])
      expect(commands.filter((command) => known.includes(command))).toEqual(known)
      awaited.delete(id)
      // A kill may have interrupted its removal.
      removing.delete(id)
    }
    expect([...awaited], 'lost groups').toEqual([])
  }

  using journal = SharedJournal.open(directory)
  const ids = listSharedLogs(journal).map((name) => openSharedLog(journal, name).id)
  expect(acknowledged.size).toBeGreaterThan(200)
  expect(ids).toEqual(expect.arrayContaining(liveIds()))
  expect(ids.filter((id) => removed.has(id))).toEqual([])
  expect(ids).toEqual(expect.arrayContaining(readdirSync(join(directory, 'groups'))))
})
