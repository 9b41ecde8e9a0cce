/** One wrong clock neither shortens a TTL nor stops expiry. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Protocol } from 'holdfast/internal'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import type { CommittedCommand, Position } from 'holdfast/state-machine'
import { expect, onTestFinished } from 'vitest'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { decodeMessage, encodeMessage } from '../src/context/message.ts'
import { decodePeerReport, encodePeerReport } from '../src/context/peer-report.ts'
import { openKeyValue, openMember } from '../src/index.ts'
import { NotCommittedError } from '../src/replica/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import type { Put } from './puts.ts'
import { caught, TestCluster } from './test-cluster.ts'
import type { TestNode } from './test-node.ts'

const hourMs = 3_600_000
const yearMs = 365 * 24 * hourMs
const ttlMs = 12_000
const ticksPerSecond = 10

/** The key `lock` takes a lock for `ttlMs`. Other commands do nothing. */
class Lock {
  deadline: number | undefined

  applyBatch(commands: readonly CommittedCommand<Put>[], through: Position): number[] {
    for (const { command, time } of commands) if (command.key === 'lock') this.deadline = time + ttlMs
    if (through.time >= (this.deadline ?? 0)) this.deadline = undefined
    return commands.map(({ revision }) => revision)
  }

  nextDeadline = (): number | undefined => this.deadline
  snapshot = () => ({ data: [Buffer.from(`${this.deadline ?? 0}`)] })

  async restore(data: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const chunk of data) this.deadline = Number(Buffer.from(chunk)) || undefined
  }
}

async function startCluster(protocol: Protocol, ids: readonly number[], isGuarded = true) {
  const cluster = new TestCluster(protocol, ids, {
    mayStartTtl: (command) => isGuarded && (command as Put).key === 'lock',
  })
  const machines = new Map<number, Lock>()
  const machineOf = (id: number) => ({ machine: machines.set(id, new Lock()).get(id) as Lock })
  for (const id of ids) await cluster.add(id, machineOf(id))
  const nodes = await cluster.ready()
  await cluster.write(1)
  return {
    cluster,
    nodes,
    start: (node: TestNode) => node.start(machineOf(node.id)),
    lock: (node: TestNode) => cluster.until(node.member.propose({ key: 'lock', value: '' })),
    isLocked: (node: TestNode) => machines.get(node.id)?.deadline !== undefined,
  }
}

/** Makes the reports that a transport sends claim a clock that is a year ahead. */
function fastTransport(network: MemoryNetwork) {
  const transport = network.transport()
  const send = transport.send.bind(transport)
  transport.send = (to, chunks) => {
    const message = decodeMessage(Buffer.concat(chunks))
    if (message?.kind !== 'report') return send(to, chunks)
    const report = decodePeerReport(message.body) ?? assert.fail('a member sends well-formed reports')
    const body = encodePeerReport({ ...report, wallTime: report.wallTime + yearMs })
    send(to, [encodeMessage({ kind: 'report', runId: message.runId, body })])
  }
  return transport
}

forEachProtocol((protocol, test) => {
  test.for([
    { ids: [1, 2, 3], cure: 'a member returns' },
    { ids: [1, 2, 3], cure: 'the clock is corrected' },
    { ids: [1, 2, 3, 4, 5], cure: 'a member returns' },
    { ids: [1, 2], cure: 'the clock is corrected' },
  ])('no TTL starts in the smallest quorum of $ids with a slow clock, until $cure', async ({ ids, cure }) => {
    const { cluster, nodes, start, lock, isLocked } = await startCluster(protocol, ids)
    const [slow, other] = nodes
    const quorum = nodes.slice(0, (ids.length >> 1) + 1)
    for (const node of nodes) node.powerOff()
    // An hour passes, which one clock misses.
    for (const node of nodes) if (node !== slow) node.skewMs += hourMs
    for (const node of quorum) await start(node)
    for (const node of quorum) {
      const error = await caught(lock(node))
      expect(error).toBeInstanceOf(NotCommittedError)
      expect(String(error)).toMatch(/a TTL could end up to 3\d{3} s early.*Correct the wrong clock/)
      await cluster.write(node.id)
      expect([isLocked(node), node.member.status.state]).toEqual([false, 'ready'])
    }

    if (cure === 'the clock is corrected') slow.skewMs += hourMs
    else await start(nodes.at(-1) as TestNode)
    await cluster.ticks(2 * ticksPerSecond)
    for (const node of quorum) await lock(node)
    await cluster.ticks(10 * ticksPerSecond)
    expect(isLocked(other)).toBe(true)
    await cluster.ticks(3 * ticksPerSecond)
    expect(isLocked(other)).toBe(false)
  })

  test('the return of a member ends a TTL that a slow clock has started unchecked', async () => {
    const { cluster, nodes, start, lock, isLocked } = await startCluster(protocol, [1, 2, 3], false)
    const [slow, other, third] = nodes
    for (const node of nodes) node.powerOff()
    for (const node of [other, third]) node.skewMs += hourMs
    for (const node of [slow, other]) await start(node)
    await lock(other)
    expect(isLocked(other)).toBe(true)
    await start(third)
    await cluster.ticks(2 * ticksPerSecond)
    expect(isLocked(other)).toBe(false)
  })

  test('the smallest quorum starts TTLs if its clocks agree', async () => {
    const { cluster, nodes, start, lock, isLocked } = await startCluster(protocol, [1, 2, 3])
    for (const node of nodes) {
      node.powerOff()
      node.skewMs += hourMs
    }
    for (const node of nodes.slice(0, 2)) await start(node)
    await Promise.all([lock(nodes[0]), nodes[0].member.propose({ key: 'lock', value: '' })])
    await start(nodes[2])
    await cluster.ticks(10 * ticksPerSecond)
    expect(nodes.map(isLocked)).toEqual([true, true, true])
  })

  test('a TTL that waits for a quorum times out as not committed', async () => {
    const { nodes, start, lock } = await startCluster(protocol, [1, 2, 3])
    for (const node of nodes) node.powerOff()
    await start(nodes[0])
    await expect(lock(nodes[0])).rejects.toThrow(/not committed.*timed out/)
  })

  test.for([yearMs, -yearMs])(
    'a TTL lasts as long as it says under a leader that is %d ms off',
    async (ms) => {
      const { cluster, nodes, lock, isLocked } = await startCluster(protocol, [1, 2, 3])
      const [leader] = nodes
      leader.skewMs += ms
      await lock(leader)
      await cluster.ticks(5 * ticksPerSecond)
      leader.skewMs -= ms
      await cluster.ticks(6 * ticksPerSecond)
      expect(isLocked(leader)).toBe(true)
      await cluster.ticks(2 * ticksPerSecond)
      expect(isLocked(leader)).toBe(false)
    },
  )

  test("a TTL ends after a sole voter's clock was a year ahead, however often that voter restarts", async () => {
    const { cluster, nodes, start, lock, isLocked } = await startCluster(protocol, [1])
    const [node] = nodes
    node.skewMs += yearMs
    await cluster.write(1)
    node.skewMs -= yearMs
    await lock(node)
    const locked: boolean[] = []
    for (let run = 0; run < 4; run++) {
      node.powerOff()
      await start(node)
      await cluster.ticks(4.5 * ticksPerSecond)
      locked.push(isLocked(node))
    }
    expect([locked[0], locked[1], locked[3]]).toEqual([true, true, false])
  })

  test('a key-value store refuses only TTLs, and another machine with deadlines every command', async () => {
    const optionsOf = (id: number, network: MemoryNetwork) =>
      ({
        protocol,
        id,
        directory: join(temporaryDirectory(), 'member'),
        members: { 1: 'a:1', 2: 'b:1' },
        create: 'if-cluster-is-new',
        transport: id === 2 ? fastTransport(network) : network.transport(),
        electionTimeoutMs: 300,
        timeoutMs: 100_000,
      }) as const
    const networks = [new MemoryNetwork(), new MemoryNetwork()] as const
    const open = (id: number) =>
      Promise.all([
        openKeyValue(optionsOf(id, networks[0])),
        openMember({ ...optionsOf(id, networks[1]), machine: new Lock() }),
      ])
    const [[kv, member], others] = await Promise.all([open(1), open(2)])
    onTestFinished(async () => void (await Promise.all([kv, member, ...others].map((one) => one.close()))))
    await kv.put('key', 'value')
    for (const write of [
      () => kv.put('key', 'other', { ttlMs }),
      () => kv.compareAndSwap('key', 'value', 'other', { ttlMs }),
      () => kv.touch('key', ttlMs),
      () => member.propose({ key: 'any', value: '' }),
    ])
      await expect(write()).rejects.toThrow('a TTL could end')
    expect(await kv.get('key')).not.toHaveProperty('expireAt')
  })
})
