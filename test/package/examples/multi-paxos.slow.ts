/** Runs `examples/multi-paxos` as its README says, in the simulation, and with real kills under load. */
import { execFile } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Cluster, ids } from '../../../examples/multi-paxos/cluster.ts'
import { simulatedNode } from '../../../examples/multi-paxos/simulated.ts'
import { createRandom } from '../../../failpoints/index.ts'
import { type EngineReport, simulateEngine } from '../../../src/api/simulation.ts'
import { run } from '../../cli/command.ts'
import { smallNode } from '../../simulation/small-node.ts'
import { propertyParameters, testSeed } from '../../support/property-parameters.ts'
import { isFullRun } from '../../support/repetitions.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const execute = promisify(execFile)
const patience = { timeout: 120_000, interval: 50 }

test('a follower catches up from the log and from a snapshot, and a new leader takes over', async ({
  signal,
}) => {
  const args = ['examples/multi-paxos/main.ts']
  const { stdout, stderr } = await execute(process.execPath, args, { signal })
  expect(stderr).toBe('')
  expect(stdout.trimEnd().split('\n')).toEqual([
    expect.stringMatching(/^node \d has missed 5 puts, and has all 6 keys from the log$/),
    expect.stringMatching(/^node \d has missed 100 puts, and has all 107 keys from a snapshot$/),
    expect.stringMatching(/^node \d takes over from node \d, and reads "value 108"$/),
  ])
})

test.for([
  ['the key-value store', simulatedNode],
  ['a machine in memory', smallNode],
] as const)('%s passes the simulation with messages of 1, 3 and 100 entries', async ([, create]) => {
  const seeds = propertyParameters(isFullRun ? 10 : 1).numRuns
  const reports: EngineReport[] = []
  for (const [at, maxEntries] of [1, 3, 100].entries())
    reports.push(await simulateEngine({ ...create(maxEntries), seed: (testSeed >>> 0) + at * seeds, seeds }))
  const counts = ['voteClaims', 'entryClaims', 'acknowledged', 'reads', 'crashes', 'snapshotClaims'] as const
  expect(counts.filter((name) => reports.every((report) => report[name] === 0))).toEqual([])
})

test(`no acknowledged put is lost when members are killed under load (seed ${testSeed})`, async () => {
  const root = temporaryDirectory()
  const cluster = new Cluster(root)
  const killAll = () => Promise.all(ids.map((id) => cluster.kill(id)))
  onTestFinished(async () => void (await killAll()))
  await Promise.all(ids.map((id) => cluster.start(id)))
  const random = createRandom(testSeed, 'kills')
  const below = (limit: number) => Math.floor(limit * random())
  const acknowledged: string[] = []
  let isWriting = true
  const writers = Promise.all(
    Array.from({ length: 4 }, async (_, writer) => {
      for (let number = 0; isWriting; number++) {
        const key = `${writer}-${number}`
        await cluster.askLeader({ kind: 'put', key, value: key })
        acknowledged.push(key)
      }
    }),
  )
  async function awaitPuts(count: number): Promise<void> {
    const target = acknowledged.length + count
    await vi.waitUntil(() => acknowledged.length >= target, { ...patience, interval: 5 })
  }

  for (let round = 0; round < (isFullRun ? 30 : 6); round++) {
    await awaitPuts(1 + below(40))
    // One member, two or all three. The others go on if they are a quorum, and compact what the victim needs.
    const first = below(3)
    const victims = ids.filter((id) => (id + first) % 3 <= round % 3)
    await Promise.all(victims.map((id) => cluster.kill(id)))
    for (const id of victims) expect(await run(['verify', join(root, `${id}`)])).toMatchObject({ code: 0 })
    if (victims.length === 1) await awaitPuts(100)
    await Promise.all(victims.map((id) => cluster.start(id)))
  }
  isWriting = false
  await writers

  // A member that has stopped by itself fails here.
  const states = await vi.waitFor(async () => {
    const answers = await Promise.all(ids.map((id) => cluster.ask(id, { kind: 'status' })))
    expect(answers.map(({ keys }) => keys)).toEqual(ids.map(() => acknowledged.length))
    expect(new Set(answers.map(({ checksum }) => checksum)).size).toBe(1)
    return answers
  }, patience)
  const last = acknowledged.at(-1) ?? ''
  expect(await cluster.askLeader({ kind: 'get', key: last })).toMatchObject({ value: last })
  expect(cluster.snapshotsSent.size).toBeGreaterThan(0)
  for (const { firstIndex } of states) expect(firstIndex).toBeGreaterThan(0)
  await killAll()
  for (const id of ids) {
    const snapshots = readdirSync(join(root, `${id}`, 'snapshots')).filter((name) => !name.includes('.'))
    expect(snapshots.length).toBeLessThanOrEqual(2)
  }
})
