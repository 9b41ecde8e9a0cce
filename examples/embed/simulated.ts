import type { RaftEngineOptions } from 'holdfast/simulation'
import { type Message, MessageType } from './engine.ts'
import { codec, type EntryData, startNode } from './node.ts'

function crash(error: Error) {
  throw error
}

export const engine: RaftEngineOptions<Message, EntryData> = {
  codec,
  start: (context) => startNode({ ...context, onFailed: crash, snapshotAfterEntries: 15 }),
  claims({ type, term, from, to, reject, index, snapshot }) {
    if (type === MessageType.MsgPreVote || type === MessageType.MsgPreVoteResp) return undefined
    if (type === MessageType.MsgVote) return { term, vote: from }
    if (type === MessageType.MsgVoteResp && !reject) return { term, vote: to }
    if (type === MessageType.MsgAppResp && !reject) return { term, entries: index }
    if (type === MessageType.MsgSnap) return { term, snapshot: snapshot.metadata }
    return { term }
  },
}
