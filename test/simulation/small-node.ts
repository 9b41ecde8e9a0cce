/**
 * Runs the node of `examples/multi-paxos` on a machine in memory, which lists its commands. They are padded only
 * in the log, so the node compacts often.
 */
import { json } from 'node:stream/consumers'
import { type NodeMessage, startNode } from '../../examples/multi-paxos/node.ts'
import { simulatedNode } from '../../examples/multi-paxos/simulated.ts'
import type { StateMachine } from '../../src/api/state-machine.ts'
import type { AcceptorEngineOptions } from '../../src/simulation/index.ts'

/** It trims each command, and ignores the empty ones. */
export function createListMachine(): StateMachine<string, void> & { applied: string[] } {
  return {
    applied: [],
    applyBatch(commands) {
      for (const { command } of commands) if (command !== '') this.applied.push(command.trim())
      return commands.map(() => undefined)
    },
    snapshot() {
      return { data: Buffer.from(JSON.stringify(this.applied)) }
    },
    async restore(data) {
      this.applied = (await json(data)) as string[]
    },
  }
}

/** @param start The node, or a copy of it with a bug. */
export function smallNode(maxEntries: number, start = startNode): AcceptorEngineOptions<NodeMessage> {
  return {
    ...simulatedNode(maxEntries),
    async start({ id, ids, storage: acceptor, send }) {
      const machine = createListMachine()
      const limits = { limit: { maxEntries }, minCompactionBytes: 2000 }
      const node = await start({ id, ids, acceptor, machine, send, onWarning() {}, ...limits })
      return {
        receive: node.receive,
        propose: (command) => node.propose(command.padEnd(400)),
        read: () => node.propose('').then(() => machine.applied),
        status: () => ({ ...node.status(), applied: machine.applied }),
      }
    },
  }
}
