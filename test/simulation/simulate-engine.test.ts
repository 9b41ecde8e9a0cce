import { setImmediate as nextTurn, scheduler, setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../src/api/holdfast.ts'
import { SimulationError, simulateEngine } from '../../src/simulation/index.ts'
import { captureStderr } from '../support/capture-stderr.ts'
import { blatantBugs } from './engine-bugs.ts'
import { inNode, type Options, quick, run } from './short-run.ts'
import { smallNode } from './small-node.ts'
import { smallPaxos } from './small-paxos.ts'

test('correct engines pass, even at the same time, and the globals are restored', async () => {
  const globals = () => [setTimeout, setImmediate, Date, Date.now, Math.random, process.emit, performance.now]
  const before = globals()
  const reports = await Promise.all([run({}), simulateEngine({ ...smallPaxos(), ...quick })])
  for (const { commands } of reports) expect(commands).toBeGreaterThan(0)
  expect(globals().filter((value, at) => value !== before[at])).toEqual([])
})

test("an acceptor's messages need no `claims`, and a seed repeats its ballots", async () => {
  const engine = smallNode(3)
  const priorities: number[] = []
  const start: typeof engine.start = (context) =>
    engine.start({
      ...context,
      send(to, message) {
        if (message.kind === 'prepare') priorities.push(message.ballot.priority)
        context.send(to, message)
      },
    })
  const report = await simulateEngine({ ...engine, ...quick, start, claims: undefined })
  expect(Math.min(report.voteClaims, report.entryClaims, report.acknowledged)).toBeGreaterThan(0)
  // The first seed runs twice.
  expect(priorities.splice(0, priorities.length / 2)).toEqual(priorities)
  expect(priorities[0]).toBeGreaterThan(0)
})

test('shows a violation before it shrinks it', async () => {
  const stderr = captureStderr()
  await expect(blatantBugs[0]?.simulate({ seed: 5, shrink: false })).rejects.toThrow(SimulationError)
  expect(stderr()).toBe('')
  await expect(blatantBugs[0]?.simulate({ seed: 5 })).rejects.toThrow(SimulationError)
  expect(stderr()).toMatch(/^simulation: seed 5 failed: Durability violated: .*\n.*shrink: false/)
})

test.for(blatantBugs)('finds $name', async ({ simulate, violation }) => {
  await expect(simulate({ seed: 1, seeds: 1, shrink: false })).rejects.toThrow(violation)
})

test('a failure shows the rule, the message, the claim, the disk, its explanation and the seed', async () => {
  captureStderr()
  const error = await blatantBugs[0]?.simulate({ seed: 5 }).catch((caught) => caught)
  expect(error).toBeInstanceOf(SimulationError)
  expect(error.seed).toBe(5)
  expect(error.message).toMatchInlineSnapshot(`
    "Simulation failed with seed 5: Durability violated: node 2 granted its vote in term 1 before that vote was durable
      Message: to node 1: { kind: 'vote', term: 1 }
      Claim:   { term: 1, vote: 1 }
      On disk: term 1, no vote, no entries, no snapshot
    What led to it, by step:
        35  node 2 receives from node 1: { kind: 'request vote', term: 1, last: { index: 0, term: 0 } }
        35  node 2 writes term 1 with no vote [durable at step 35]
        35  node 2 sends to node 1: { kind: 'vote', term: 1 }
    To reproduce, pass \`seed: 5\`"
  `)
})

test('each node has simulated timers and clocks, while other code keeps the real ones', async () => {
  const seen: unknown[] = []
  const outside = sleep(1).then(() => new Date().constructor === Date && new Date().getFullYear())
  const year = new Date().getFullYear()
  await inNode(async () => {
    const starts = [Date.now(), performance.now(), process.hrtime.bigint(), process.hrtime()] as const
    const aborted = sleep(900, 'late', { signal: AbortSignal.timeout(100) }).catch(({ name }) => name)
    let beats = 0
    const interval = setInterval(() => ++beats === 3 && clearInterval(interval), 50).unref()
    clearTimeout(setTimeout(() => beats++, 10))
    clearTimeout(Number(setTimeout(() => beats++, 10)))
    await sleep(500)
    await scheduler.wait(500)
    seen.push([
      Date.parse(new Date().toISOString()) - starts[0],
      performance.now() - starts[1],
      process.hrtime.bigint() - starts[2],
      process.hrtime(starts[3]),
      await aborted,
      beats,
      Math.random(),
    ])
  })
  expect(seen[0]).toEqual([1000, 1000, 1_000_000_000n, [1, 0], 'AbortError', 3, expect.any(Number)])
  expect(seen[1]).toEqual(seen[0])
  expect(await outside).toBe(year)
})

test('a loop of immediates ends with its node', async () => {
  let turns = 0
  await inNode(async () => {
    for (; ; turns++) await nextTurn()
  })
  const atEnd = turns
  for (let turn = 0; turn < 3; turn++) await nextTurn()
  expect([atEnd > 0, turns]).toEqual([true, atEnd])
})

const fail = (): never => {
  throw new Error('boom')
}

test.for(
  Object.entries({
    'a timer': () => setTimeout(fail, 100),
    'an immediate': () => setImmediate(fail),
    'the next tick': () => process.nextTick(fail),
    'a microtask': () => queueMicrotask(fail),
    'a promise': () => sleep(100).then(fail),
  }),
)('an error in %s ends only the simulated process', async ([, work]) => {
  const error = await inNode(work).catch((caught) => caught)
  expect(error.message).toMatch(/node 1 on a healthy disk: Error: boom/)
  expect(error.cause.message).toBe('boom')
})

test('process.exit ends only the simulated process', async () => {
  await expect(inNode(() => setTimeout(() => process.exit(3), 100))).rejects.toThrow(
    'process.exit(3) was called',
  )
})

test.for([
  { start: undefined },
  { claims: 1 },
  { nodes: 1 },
  { leases: 500 },
  { ignore: 'Durability' },
  { ignore: ['Liveness'] },
  { seeds: 0 },
  { faults: ['membership'] },
  { protocol: 'zab' },
  { codec: {} },
  { storage: 'acceptor' },
  { protocol: 'paxos', storage: 'paxos' },
  { protocol: 'paxos', claims: undefined },
  { protocol: 'paxos', maxUndecidedBytes: 1000 },
  { protocol: 'paxos', storage: 'acceptor', maxUndecidedBytes: 0 },
  { protocol: 'paxos', storage: 'acceptor', claims: 1 },
  { protocol: 'paxos', storage: 'acceptor', entryCodec: 1 },
  { entryCodec: undefined, members: 3 },
])('refuses the options %j', async (options) => {
  await expect(run(options as Partial<Options>)).rejects.toThrow(InvalidArgumentError)
})
