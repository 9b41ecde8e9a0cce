import { expect } from 'vitest'
import { paxosTest } from './engine-test.ts'
import { type PaxosNode, settle, startPaxosNode, startPaxosNodes } from './nodes.ts'

/** A promise has a u32 length, four bytes that name its kind and its nodes, and four for the promised ballot. */
const acceptedConfigurationOffset = 12

paxosTest(
  'a lagging candidate refuses a promise whose accepted round names another configuration',
  async () => {
    const nodes = await startPaxosNodes(1, 2, 3)
    const [leader, follower, candidate] = nodes as [PaxosNode, PaxosNode, PaxosNode]
    leader.engine.campaign()
    settle(nodes)
    leader.propose(Buffer.from('a'))
    settle([leader, follower])

    candidate.engine.campaign()
    for (const { to, data } of candidate.work()) if (to === follower.id) follower.receive(candidate.id, data)
    const promises = follower.work().map(({ data }) => data)
    expect(promises.map((promise) => promise[acceptedConfigurationOffset])).toEqual([1])
    const promise = promises[0] as Buffer
    const forged = Buffer.from(promise)
    forged[acceptedConfigurationOffset] = 2

    expect(candidate.receive(follower.id, forged)).toBe(false)
    expect(candidate.receive(follower.id, promise)).toBe(true)
    settle([follower, candidate])
    expect(candidate.applied).toEqual(['a'])
  },
)

paxosTest(
  'a candidate that has copied the log counts a voter with a later round but fewer entries',
  async () => {
    const ids = [1, 2, 3, 4, 5]
    const nodes = await startPaxosNodes(...ids)
    const [leader, , current, lagging] = nodes as [PaxosNode, PaxosNode, PaxosNode, PaxosNode]
    settle(nodes)
    leader.engine.campaign()
    settle(nodes)
    for (const entry of 'ab') leader.propose(Buffer.from(entry))
    settle(nodes.slice(0, 3))

    const candidate = await startPaxosNode(5, ids, [Buffer.from('a')])
    const quorum = [current, lagging, candidate]
    candidate.engine.campaign()
    settle(quorum)
    candidate.propose(Buffer.from('c'))
    settle(quorum)
    expect(quorum.map(({ applied }) => applied.join(''))).toEqual(['abc', 'abc', 'abc'])
  },
)
