import { FileStateMachine } from 'holdfast/kv'
import type { PaxosClaim, PaxosEngineOptions } from 'holdfast/simulation'
import type { Message } from '../../test/simulation/paxos-engine.ts'
import { type Entry, type NodeMessage, startNode } from './node.ts'

/** Returns what a message of the engine says is durable on its sender. */
export function claimOf(message: Message<unknown>): PaxosClaim {
  const { ballot } = message
  if (message.kind === 'promise')
    return { promise: ballot, acceptedRound: message.round, entries: message.from + message.entries.length }
  return message.kind === 'accepted'
    ? { acceptedRound: ballot, entries: message.length }
    : { promise: ballot }
}

export const engine: PaxosEngineOptions<NodeMessage, Entry, unknown> = {
  protocol: 'paxos',
  async start(context) {
    const machine = new FileStateMachine(context.storage, { segmentBytes: 65_536 })
    const node = await startNode({ ...context, machine, onWarning() {}, minCompactionBytes: 2000 })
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
      propose: (command) => node.propose({ kind: 'put', key: Buffer.from(command), value: Buffer.alloc(0) }),
      read: () => node.readBarrier().then(applied),
      status: () => ({ ...node.status(), applied: applied() }),
    }
  },
  claims: (message) => (message.kind === 'snapshot' ? { snapshot: message.info.upTo } : claimOf(message)),
}
