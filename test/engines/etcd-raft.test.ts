/** Tests etcd's raft library on `RaftStorage` with a minimal Ready loop. */
import { expect } from 'vitest'
import { EngineFailedError } from '../../src/base/index.ts'
import { type ConsensusEngine, startEtcdRaft } from '../../src/engines/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { asEtcdRaftStorage, MemorySnapshotStore, RaftStorage } from '../../src/raft/index.ts'
import { SeededRandom } from '../seeded-random.ts'
import { engineTest } from './engine-test.ts'

const text = (data: Uint8Array): string => Buffer.from(data).toString()

class Node {
  readonly id: number
  readonly engine: ConsensusEngine
  readonly storage: RaftStorage
  readonly applied: string[] = []
  readonly reads: number[] = []
  leader: number | undefined
  #appliedIndex = 0

  private constructor(id: number, engine: ConsensusEngine, storage: RaftStorage) {
    this.id = id
    this.engine = engine
    this.storage = storage
  }

  static async start(id: number, members: readonly number[]): Promise<Node> {
    const storage = new RaftStorage({ log: new MemoryLog(), snapshots: new MemorySnapshotStore() })
    const adapter = asEtcdRaftStorage(storage, await storage.recover(), {
      confState: () => ({ voters: members, learners: [] }),
    })
    const random = new SeededRandom(id)
    const fillRandom = (bytes: Uint8Array): void => {
      for (const at of bytes.keys()) bytes[at] = random.integer(0, 255)
    }
    const engine = await startEtcdRaft({
      id,
      storage: adapter,
      applied: 0,
      electionTicks: 10,
      fillRandom,
      now: () => 0,
    })
    return new Node(id, engine, storage)
  }

  /** Processes all Ready batches and returns the outgoing messages. */
  work(): { from: number; to: number; data: Uint8Array }[] {
    const sent: { from: number; to: number; data: Uint8Array }[] = []
    for (let ready = this.engine.ready(); ready !== undefined; ready = this.engine.ready()) {
      this.leader = ready.leader
      this.storage.saveSync(ready.save)
      if (ready.needsSaveAck) this.engine.saved()
      if (ready.committed > 0) this.#apply(ready.committed)
      this.reads.push(...ready.reads.map(({ context }) => context))
      for (const { to, data } of [...ready.messages, ...ready.messagesWhenSaved])
        sent.push({ from: this.id, to, data })
    }
    return sent
  }

  #apply(index: number): void {
    for (const { kind, data } of this.storage.log.entries(this.#appliedIndex + 1, index + 1))
      if (kind === 'command') this.applied.push(text(data))
    this.#appliedIndex = index
    this.engine.applied()
  }
}

async function startNodes(...ids: readonly number[]): Promise<Node[]> {
  return await Promise.all(ids.map((id) => Node.start(id, ids)))
}

/** Delivers messages until there are none. */
function settle(nodes: readonly Node[]): void {
  for (;;) {
    const sent = nodes.flatMap((node) => node.work())
    if (sent.length === 0) return
    for (const { from, to, data } of sent) nodes.find(({ id }) => id === to)?.engine.step(from, data)
  }
}

engineTest('a single node elects itself and commits', async () => {
  const [node] = (await startNodes(1)) as [Node]
  expect(node.engine.propose(Buffer.from('too early'), 'command')).toBe(false)
  node.engine.campaign()
  settle([node])
  expect(node.leader).toBe(1)
  expect(node.engine.propose(Buffer.from('a'), 'command')).toBe(true)
  settle([node])
  expect(node.applied).toEqual(['a'])
})

engineTest('three nodes elect a leader and apply the same entries in the same order', async () => {
  const nodes = await startNodes(1, 2, 3)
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
    const [leader, follower] = (await startNodes(1, 2)) as [Node, Node]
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
      leader.engine.applied()
    }
    commit('a')
    expect(leader.engine.ready()).toMatchObject({ messages: [{ to: 2 }], hasDeferredMessages: false })
    commit('b')
    leader.engine.propose(Buffer.from('c'), 'command')
    expect(leader.engine.ready()).toMatchObject({
      messages: [{ to: 2 }],
      needsSaveAck: true,
      hasDeferredMessages: false,
    })
  },
)

engineTest('rejects invalid messages, and fails permanently after a storage error', async () => {
  const [node, other] = (await startNodes(1, 2)) as [Node, Node]
  expect(node.engine.step(2, Buffer.from('garbage'))).toBe(false)
  other.engine.campaign()
  const [message] = other.work()
  expect(node.engine.step(3, message?.data as Uint8Array)).toBe(false)
  node.storage.close()
  const failure = (): void => void node.engine.step(2, message?.data as Uint8Array)
  expect(failure).toThrow(EngineFailedError)
  expect(failure).toThrow(/closed/)
})
