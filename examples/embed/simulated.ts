import { FileStateMachine } from 'holdfast/kv'
import type { RaftEngineOptions } from 'holdfast/simulation'
import { type Message, MessageType } from './engine.ts'
import { startNode } from './node.ts'

function crash(error: Error) {
  throw error
}

/** The simulation proposes unique strings. Each becomes a key, and the revisions give their order. */
function commandsIn(machine: FileStateMachine): string[] {
  const items = [...machine.scan({ limit: 1_000_000 }).items]
  return items.sort(([, a], [, b]) => a.modRevision - b.modRevision).map(([key]) => `${key}`)
}

export const engine: RaftEngineOptions<Message, Uint8Array> = {
  async start(context) {
    const machine = new FileStateMachine(context.storage, { segmentBytes: 65_536 })
    const node = await startNode({
      ...context,
      machine,
      onFailed: crash,
      onWarning() {},
      minCompactionBytes: 1500,
    })
    let known = { revision: 0, commands: [] as string[] }
    function applied() {
      const { revision } = machine.applied()
      if (revision !== known.revision) known = { revision, commands: commandsIn(machine) }
      return known.commands
    }
    return {
      ...node,
      propose: (command) => node.propose({ kind: 'put', key: Buffer.from(command), value: Buffer.alloc(0) }),
      read: () => node.readBarrier().then(applied),
      status: () => ({ ...node.status(), applied: applied() }),
    }
  },
  claims({ type, term, from, to, reject, index, snapshot }) {
    if (type === MessageType.MsgPreVote || type === MessageType.MsgPreVoteResp) return undefined
    if (type === MessageType.MsgVote) return { term, vote: from }
    if (type === MessageType.MsgVoteResp && !reject) return { term, vote: to }
    if (type === MessageType.MsgAppResp && !reject) return { term, entries: index }
    if (type === MessageType.MsgSnap) return { term, snapshot: snapshot.metadata }
    return { term }
  },
}
