import { FileStateMachine } from 'holdfast/kv'
import type { AcceptorEngineOptions } from 'holdfast/simulation'
import { type NodeMessage, startNode } from './node.ts'

/** A compaction is due when the log is as large as the state. This command makes only the log grow. */
const padding = { kind: 'delete', key: Buffer.from('absent'), expected: Buffer.alloc(2000) } as const

/** Every limit is small, so that a short run reaches it. `maxEntries` is that of a message. */
export const simulatedNode = (maxEntries: number): AcceptorEngineOptions<NodeMessage> => ({
  protocol: 'paxos',
  storage: 'acceptor',
  maxUndecidedBytes: 16_000,
  async start({ id, ids, storage: acceptor, send }) {
    const machine = new FileStateMachine(acceptor, { segmentBytes: 65_536 })
    const limits = { limit: { maxEntries }, minCompactionBytes: 2000 }
    const node = await startNode({ id, ids, acceptor, machine, send, onWarning() {}, ...limits })
    let known = { revision: 0, commands: [] as string[] }
    /** The simulation proposes unique strings. Each becomes a key, and the revisions give their order. */
    function applied() {
      const { revision } = machine.applied()
      if (revision !== known.revision) {
        const items = machine
          .scan({ limit: 1_000_000 })
          .items.toSorted(([, a], [, b]) => a.modRevision - b.modRevision)
        known = { revision, commands: items.map(([key]) => `${key}`) }
      }
      return known.commands
    }
    return {
      receive: node.receive,
      propose(command) {
        const result = node.propose({ kind: 'put', key: Buffer.from(command), value: Buffer.alloc(0) })
        if (Math.random() < 0.25) node.propose(padding).catch(() => undefined)
        return result
      },
      read: () => node.propose({ kind: 'noop' }).then(applied),
      status: () => ({ ...node.status(), applied: applied() }),
    }
  },
  // The simulation knows what the acceptor's own messages claim.
  claims: (message) => (message.kind === 'snapshot' ? { snapshot: message.info.upTo } : message),
})
