/** Each engine on real storage in memory, with a minimal loop and without a member around it. */

import { bytesCodec, MemoryLog } from 'holdfast'
import { PaxosStorage } from 'holdfast/paxos'
import { asEtcdRaftStorage, MemorySnapshotStore, RaftStorage } from 'holdfast/raft'
import { SeededRandom } from '../../../failpoints/index.ts'
import {
  type ConsensusEngine,
  EtcdRaftFactory,
  loadOmniPaxos,
  type OmniPaxos,
} from '../../src/engines/index.ts'

export interface SentMessage {
  readonly from: number
  readonly to: number
  readonly data: Buffer
}

export interface EngineNode {
  readonly id: number
  readonly engine: { tick(): void; campaign(): void }
  /** The committed commands, as text. */
  readonly applied: readonly string[]
  propose(data: Uint8Array): boolean
  receive(from: number, message: Uint8Array): boolean
  /** Does all pending work, and returns the outgoing messages. */
  work(): SentMessage[]
}

const text = (data: Uint8Array): string => Buffer.from(data).toString()
/** One for each id, because a new instance takes much longer than a history. */
const factories = new Map<number, EtcdRaftFactory>()

export class RaftNode implements EngineNode {
  readonly id: number
  readonly engine: ConsensusEngine
  readonly storage: RaftStorage
  readonly applied: string[] = []
  readonly reads: number[] = []
  leader: number | undefined
  #appliedIndex = 0

  constructor(id: number, engine: ConsensusEngine, storage: RaftStorage) {
    this.id = id
    this.engine = engine
    this.storage = storage
  }

  propose(data: Uint8Array): boolean {
    return this.engine.propose(data, 'command')
  }

  receive(from: number, message: Uint8Array): boolean {
    return this.engine.step(from, message)
  }

  work(): SentMessage[] {
    const sent: SentMessage[] = []
    for (let ready = this.engine.ready(); ready !== undefined; ready = this.engine.ready()) {
      this.leader = ready.leader
      this.storage.saveSync(ready.save)
      if (ready.needsSaveAck) this.engine.saved()
      if (ready.committed > 0) this.#apply(ready.committed)
      this.reads.push(...ready.reads.map(({ context }) => context))
      for (const { to, chunks } of [...ready.messages, ...ready.messagesWhenSaved])
        for (const peer of to) sent.push({ from: this.id, to: peer, data: Buffer.concat(chunks) })
    }
    return sent
  }

  #apply(index: number): void {
    for (const { kind, data } of this.storage.log.entries(this.#appliedIndex + 1, index + 1))
      if (kind === 'command') this.applied.push(text(data))
    this.#appliedIndex = index
    this.engine.applied(index)
  }
}

/** The nodes of an earlier call must no longer be used. */
export async function startRaftNodes(...ids: readonly number[]): Promise<RaftNode[]> {
  const start = async (id: number): Promise<RaftNode> => {
    const storage = new RaftStorage({ log: new MemoryLog(), snapshots: new MemorySnapshotStore() })
    const adapter = asEtcdRaftStorage(storage, await storage.recover(), {
      confState: () => ({ voters: ids, learners: [] }),
    })
    const random = new SeededRandom(id)
    const fillRandom = (bytes: Uint8Array): void => {
      for (const at of bytes.keys()) bytes[at] = random.integer(0, 255)
    }
    const factory = factories.get(id) ?? new EtcdRaftFactory()
    factories.set(id, factory)
    const options = { id, storage: adapter, applied: 0, electionTicks: 10, fillRandom, now: () => 0 }
    return new RaftNode(id, await factory.start(options), storage)
  }
  return await Promise.all(ids.map(start))
}

export interface PaxosNode extends EngineNode {
  readonly engine: OmniPaxos
}

export function startPaxosNodes(...ids: readonly number[]): Promise<PaxosNode[]> {
  return Promise.all(ids.map((id) => startPaxosNode(id, ids)))
}

/** @param copied Decided entries that the node has copied from a peer, without accepting their round. */
export async function startPaxosNode(
  id: number,
  ids: readonly number[],
  copied: readonly Uint8Array[] = [],
): Promise<PaxosNode> {
  const start = await loadOmniPaxos()
  const storage = new PaxosStorage({ log: new MemoryLog() }, { entryCodec: bytesCodec })
  storage.appendEntries(copied)
  storage.setDecidedIdx(copied.length)
  const sent: SentMessage[] = []
  const engine = start({
    id,
    configurationId: 1,
    nodes: ids,
    storage,
    baseIndex: 0,
    roundTicks: 4,
    admit: () => true,
    send: (to, chunks) => sent.push({ from: id, to, data: Buffer.concat(chunks) }),
  })
  return {
    id,
    engine,
    get applied() {
      return storage.getEntries(0, Math.min(storage.getDecidedIdx(), storage.logStore.nextIndex)).map(text)
    },
    propose: (data) => engine.leader() === id && engine.append(data),
    receive: (from, message) => engine.receive(from, message),
    work: () => sent.splice(0),
  }
}

/** Delivers messages until there are none. */
export function settle(nodes: readonly EngineNode[]): void {
  for (;;) {
    const sent = nodes.flatMap((node) => node.work())
    if (sent.length === 0) return
    for (const { from, to, data } of sent) nodes.find(({ id }) => id === to)?.receive(from, data)
  }
}
