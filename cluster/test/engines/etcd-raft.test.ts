/** Tests etcd's raft library on `RaftStorage` with a minimal Ready loop. */
import { expect } from 'vitest'
import { decodeRaftMessage, raftMessageTypes } from '../../src/engines/index.ts'
import { EngineFailedError } from '../../src/index.ts'
import { engineTest } from './engine-test.ts'
import { type RaftNode, settle, startRaftNodes } from './nodes.ts'

engineTest('a single node elects itself and commits', async () => {
  const [node] = (await startRaftNodes(1)) as [RaftNode]
  expect(node.engine.propose(Buffer.from('too early'), 'command')).toBe(false)
  node.engine.campaign()
  settle([node])
  expect(node.leader).toBe(1)
  expect(node.engine.propose(Buffer.from('a'), 'command')).toBe(true)
  settle([node])
  expect(node.applied).toEqual(['a'])
})

engineTest('three nodes elect a leader and apply the same entries in the same order', async () => {
  const nodes = await startRaftNodes(1, 2, 3)
  while (nodes.some(({ leader }) => leader === undefined)) {
    for (const { engine } of nodes) engine.tick()
    settle(nodes)
  }
  expect(new Set(nodes.map(({ leader }) => leader)).size).toBe(1)
  for (const value of ['0', '1', '2'])
    for (const { id, leader, engine } of nodes)
      expect(engine.propose(Buffer.from(value), 'command')).toBe(id === leader)
  settle(nodes)
  const [first, ...others] = nodes.map(({ applied }) => applied)
  expect(first).toEqual(['0', '1', '2'])
  for (const applied of others) expect(applied).toEqual(first)
  nodes[1]?.engine.readIndex(17)
  settle(nodes)
  expect(nodes[1]?.reads).toEqual([17])
})

engineTest(
  'piggybacks the commit index on the next append, or sends it alone in the next Ready',
  async () => {
    const [leader, follower] = (await startRaftNodes(1, 2)) as [RaftNode, RaftNode]
    leader.engine.campaign()
    settle([leader, follower])
    const commit = (value: string): void => {
      leader.engine.propose(Buffer.from(value), 'command')
      for (const { data } of leader.work()) follower.engine.step(1, data)
      for (const { data } of follower.work()) leader.engine.step(2, data)
      expect(leader.engine.ready()).toMatchObject({
        committed: leader.storage.log.lastIndex,
        messages: [],
        hasDeferredMessages: true,
      })
      leader.engine.saved()
      leader.engine.applied(leader.storage.log.lastIndex)
    }
    commit('a')
    expect(leader.engine.ready()).toMatchObject({ messages: [{ to: [2] }], hasDeferredMessages: false })
    commit('b')
    leader.engine.propose(Buffer.from('c'), 'command')
    expect(leader.engine.ready()).toMatchObject({
      messages: [{ to: [2] }],
      needsSaveAck: true,
      hasDeferredMessages: false,
    })
  },
)

engineTest('rejects invalid messages, and fails permanently after a storage error', async () => {
  const [node, other] = (await startRaftNodes(1, 2)) as [RaftNode, RaftNode]
  expect(node.engine.step(2, Buffer.from('garbage'))).toBe(false)
  other.engine.campaign()
  const [message] = other.work()
  expect(node.engine.step(1, message?.data as Uint8Array)).toBe(false)
  node.storage.close()
  const failure = (): void => void node.engine.step(2, message?.data as Uint8Array)
  expect(failure).toThrow(EngineFailedError)
  expect(failure).toThrow(/closed/)
})

engineTest('saves and sends the proposed bytes themselves, in one message for all followers', async () => {
  const nodes = await startRaftNodes(1, 2, 3)
  const { engine } = nodes[0] as RaftNode
  engine.campaign()
  settle(nodes)
  const data = Buffer.alloc(100_000)
  engine.propose(data, 'command')
  const { save, messages } = engine.ready() ?? expect.unreachable()
  expect(save.entries?.[0]?.data).toBe(data)
  expect(messages.map(({ to }) => to)).toEqual([[2, 3]])
  expect(messages[0]?.chunks.at(-1)).toBe(data)
})

engineTest('sends nothing for a proposal that a new leader replaces before the next Ready', async () => {
  const nodes = await startRaftNodes(1, 2, 3)
  const [first, second, third] = nodes as [RaftNode, RaftNode, RaftNode]
  first.engine.campaign()
  settle(nodes)
  // The second node takes over, and the first hears only its first append.
  first.engine.transferLeader(2)
  for (const { data } of first.work()) second.receive(1, data)
  for (const { to, data } of second.work()) if (to === 3) third.receive(2, data)
  for (const { data } of third.work()) second.receive(3, data)
  const appends = second.work().filter(({ to }) => to === 1)
  // The transfer times out, so that the first accepts proposals again.
  for (let tick = 0; tick < 10; tick++) first.engine.tick()
  first.work()
  expect(first.propose(Buffer.from('lost'))).toBe(true)
  for (const { data } of appends) first.receive(2, data)
  expect(first.work().map(({ data }) => decodeRaftMessage(data)?.type)).toEqual([
    raftMessageTypes.appendResponse,
  ])
  expect(first.storage.log.entries(2, 3)).toMatchObject([{ term: 2, kind: 'noop' }])
})

engineTest('applies a backlog that exceeds its memory limit', async () => {
  const nodes = await startRaftNodes(1, 2)
  const [leader, follower] = nodes as [RaftNode, RaftNode]
  leader.engine.campaign()
  settle(nodes)
  const values = Array.from({ length: 3000 }, (_, at) => `${at}`)
  for (const value of values) {
    leader.propose(Buffer.from(value))
    leader.work()
  }
  expect(leader.engine.entriesInMemory(2, 3, 1)).toBeUndefined()
  while (follower.applied.length < values.length) {
    leader.engine.tick()
    settle(nodes)
  }
  expect([leader.applied, follower.applied]).toEqual([values, values])
  expect(leader.engine.entriesInMemory(3001, 3002, 1)).toBeUndefined()
})
