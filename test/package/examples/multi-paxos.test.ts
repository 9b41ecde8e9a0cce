/** What a simulation of `examples/multi-paxos` does not show, because the node would only be slower without it. */
import assert from 'node:assert/strict'
import { expect, onTestFinished, test, vi } from 'vitest'
import { type NodeMessage, startNode } from '../../../examples/multi-paxos/node.ts'
import { createRandom } from '../../../failpoints/index.ts'
import { InvalidArgumentError, MemoryLog, OverloadedError } from '../../../src/api/holdfast.ts'
import { Acceptor } from '../../../src/api/paxos.ts'
import { MemorySnapshotStore } from '../../../src/api/raft.ts'
import { createListMachine } from '../../simulation/small-node.ts'
import { testSeed } from '../../support/property-parameters.ts'

interface Sent {
  readonly from: number
  readonly to: number
  readonly message: NodeMessage
}

/** Node 1 leads. A message has one entry, and takes 25 ms unless `network.drops` it. */
async function startCluster() {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'performance'] })
  const random = vi.spyOn(Math, 'random').mockImplementation(createRandom(testSeed, 'elections'))
  onTestFinished(() => {
    vi.useRealTimers()
    random.mockRestore()
  })
  const network = {
    sent: [] as Sent[],
    drops: ({ from, message }: Sent): boolean => from !== 1 && message.kind === 'prepare',
  }
  function start(id: number) {
    const deps = { log: new MemoryLog(), snapshots: new MemorySnapshotStore() }
    const acceptor = new Acceptor(deps, { maxUndecidedBytes: 50_000 })
    function send(to: number, message: NodeMessage): void {
      const sent = { from: id, to, message }
      network.sent.push(sent)
      if (!network.drops(sent)) setTimeout(() => nodes[to - 1]?.receive(message, id), 25)
    }
    const [machine, limit] = [createListMachine(), { maxEntries: 1 }]
    return startNode({ id, ids: [1, 2, 3], acceptor, machine, limit, send, onWarning: assert.ifError })
  }
  const nodes = [await start(1), await start(2), await start(3)] as const
  await advanceUntil(() => nodes[0].status().isLeader)
  await vi.advanceTimersByTimeAsync(500)
  async function commit(count: number): Promise<void> {
    const results = Promise.all(Array.from({ length: count }, (_, at) => nodes[0].propose(`${at}`)))
    await vi.advanceTimersByTimeAsync(500)
    await results
  }
  return { nodes, network, commit }
}

async function advanceUntil(isDone: () => boolean): Promise<void> {
  for (let step = 0; step < 3000 && !isDone(); step++) await vi.advanceTimersByTimeAsync(100)
  expect(isDone()).toBe(true)
}

test(`no election interrupts a pull that takes longer than the timeout (seed ${testSeed})`, async () => {
  const { nodes, network, commit } = await startCluster()
  network.drops = ({ from, to }) => from === 3 || to === 3
  await commit(100)
  network.drops = ({ from, to, message }) =>
    from === 1 || to === 1 || (from === 2 && message.kind === 'prepare')
  await advanceUntil(() => nodes[2].status().isLeader)
  const first = network.sent.find(
    ({ from, to, message }) => from === 2 && to === 3 && message.kind === 'entries',
  )
  expect(first?.message).toMatchObject({ from: 0, end: 100, ballot: nodes[2].status().term })
})

test(`each \`behind\` is answered once in a heartbeat, even a lower one (seed ${testSeed})`, async () => {
  const { nodes, network, commit } = await startCluster()
  await commit(10)
  function answersTo(indexes: readonly number[]) {
    network.sent = []
    for (const from of indexes) nodes[0].receive({ kind: 'behind', ballot: nodes[0].status().term, from }, 2)
    return network.sent.map(({ message }) => message.kind === 'entries' && message.from)
  }
  expect(answersTo([5, 5, 2, 5, 2])).toEqual([5, 2])
  await vi.advanceTimersByTimeAsync(200)
  expect(answersTo([5, 5])).toEqual([5])
})

test(`a leader whose own reply is overtaken by an older one still decides (seed ${testSeed})`, async () => {
  const { nodes, network } = await startCluster()
  network.drops = ({ from, to }) => from === 3 || to === 3
  const result = nodes[0].propose('a')
  for (let ms = 0; ms < 20; ms++) await vi.advanceTimersByTimeAsync(1)
  nodes[0].receive({ kind: 'accepted', ballot: nodes[0].status().term, length: 0 }, 1)
  await Promise.all([expect(result).resolves.not.toBeInstanceOf(Error), vi.advanceTimersByTimeAsync(4000)])
})

// An error that ended the process would be an unhandled rejection, which fails this run.
test(`a command that is too large or one too many is refused, and the node goes on (seed ${testSeed})`, async () => {
  const { nodes, commit } = await startCluster()
  await expect(nodes[0].propose('x'.repeat(60_000))).rejects.toThrow(InvalidArgumentError)
  // The last would fit, but must not overtake the refused one.
  const outcomes = Promise.allSettled([30_000, 30_000, 1].map((size) => nodes[0].propose('x'.repeat(size))))
  await vi.advanceTimersByTimeAsync(500)
  expect(await outcomes).toMatchObject([
    { status: 'fulfilled' },
    { reason: expect.any(OverloadedError) },
    { reason: expect.any(OverloadedError) },
  ])
  await commit(1)
})
