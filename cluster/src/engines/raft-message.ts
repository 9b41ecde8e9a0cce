/**
 * The format of the messages between Raft engines. Integers are big-endian.
 *
 *      0  u8       type, numbered as in etcd's `raft.proto`
 *      1  u8       1 if the request is rejected
 *      2  6 x u64  term, logTerm, index, commit, rejectHint, context
 *     50  u32      the number of items: entries in an append, and members in a snapshot message
 *     54           each item: u64 term or member id, u8 1 for a membership change or a learner, u32 length of data
 *                  the data of each entry
 *
 * The data comes last, so that neither side has to copy it.
 */

import { privateSlab, readU32, readU64, writeU32, writeU64 } from 'holdfast/internal'
import type { EngineEntry, EngineMembers } from './engine.ts'

/** The types that peers exchange. The library's other types are local to a node. */
export const raftMessageTypes = {
  append: 3,
  appendResponse: 4,
  vote: 5,
  voteResponse: 6,
  snapshot: 7,
  heartbeat: 8,
  heartbeatResponse: 9,
  timeoutNow: 14,
  readIndex: 15,
  readIndexResponse: 16,
  preVote: 17,
  preVoteResponse: 18,
} as const

/** The fields of etcd's `Message`. Those that a type does not use are 0 or empty. */
export interface RaftMessage {
  readonly type: number
  readonly term: number
  /** With {@link index}: the entry that precedes those of an append, the end of a candidate's log, or a snapshot. */
  readonly logTerm: number
  readonly index: number
  readonly commit: number
  readonly isRejected: boolean
  readonly rejectHint: number
  /** Identifies a read, or a heartbeat that confirms reads. In a request for votes, 1 marks a transfer. */
  readonly context: number
  readonly entries: readonly EngineEntry[]
  /** Present only in a snapshot message. */
  readonly members: EngineMembers | undefined
}

const offsets = {
  term: 2,
  logTerm: 10,
  index: 18,
  commit: 26,
  rejectHint: 34,
  context: 42,
  count: 50,
} as const
const headerBytes = 54
const itemBytes = 13
const peerTypes: ReadonlySet<number> = new Set(Object.values(raftMessageTypes))
/** Leaves room to count on from any term or index that a peer sends. */
const maxNumber = 2 ** 53 - 2 ** 40

/** Returns the message in chunks, which include the data of the entries without a copy. */
export function encodeRaftMessage(message: RaftMessage): Uint8Array[] {
  const { entries, members } = message
  const ids = members ? [...members.voters, ...members.learners] : []
  const count = entries.length + ids.length
  const head = privateSlab.allocate(headerBytes + count * itemBytes)
  head[0] = message.type
  head[1] = Number(message.isRejected)
  writeU64(head, offsets.term, message.term)
  writeU64(head, offsets.logTerm, message.logTerm)
  writeU64(head, offsets.index, message.index)
  writeU64(head, offsets.commit, message.commit)
  writeU64(head, offsets.rejectHint, message.rejectHint)
  writeU64(head, offsets.context, message.context)
  writeU32(head, offsets.count, count)
  const chunks: Uint8Array[] = [head]
  let at = headerBytes
  for (const { term, kind, data } of entries) {
    at = writeItem(head, at, term, kind === 'config', data.length)
    chunks.push(data)
  }
  for (const id of ids) at = writeItem(head, at, id, members?.learners.includes(id) === true, 0)
  return chunks
}

function writeItem(head: Uint8Array, at: number, number: number, flag: boolean, length: number): number {
  writeU64(head, at, number)
  head[at + 8] = Number(flag)
  writeU32(head, at + 9, length)
  return at + itemBytes
}

/**
 * Returns `undefined` for a message that no correct peer sends, whatever its state. The data of the entries are
 * views of `bytes`.
 */
export function decodeRaftMessage(bytes: Uint8Array): RaftMessage | undefined {
  if (bytes.length < headerBytes) return undefined
  const type = bytes[0] as number
  const term = readU64(bytes, offsets.term)
  const logTerm = readU64(bytes, offsets.logTerm)
  const index = readU64(bytes, offsets.index)
  const commit = readU64(bytes, offsets.commit)
  const rejectHint = readU64(bytes, offsets.rejectHint)
  const context = readU64(bytes, offsets.context)
  const count = readU32(bytes, offsets.count)
  if (!peerTypes.has(type) || (bytes[1] as number) > 1) return undefined
  if (Math.max(term, index, commit, rejectHint, context) > maxNumber) return undefined
  // The library takes a message without a term for a local one. Only a request for a read index has none.
  if ((term === 0) !== (type === raftMessageTypes.readIndex) || logTerm > term) return undefined
  if (headerBytes + count * itemBytes > bytes.length) return undefined
  let entries: EngineEntry[] | undefined = []
  let members: EngineMembers | undefined
  if (type === raftMessageTypes.append) entries = readEntries(bytes, count, { index, logTerm, term })
  else if (type === raftMessageTypes.snapshot) members = readMembers(bytes, count)
  else if (bytes.length > headerBytes) return undefined
  if (entries === undefined || (type === raftMessageTypes.snapshot && members === undefined)) return undefined
  const isRejected = bytes[1] === 1
  return { type, term, logTerm, index, commit, isRejected, rejectHint, context, entries, members }
}

function readEntries(
  bytes: Uint8Array,
  count: number,
  message: Pick<RaftMessage, 'index' | 'logTerm' | 'term'>,
): EngineEntry[] | undefined {
  const entries: EngineEntry[] = []
  let dataAt = headerBytes + count * itemBytes
  let previousTerm = Math.max(message.logTerm, 1)
  for (let at = headerBytes; entries.length < count; at += itemBytes) {
    const term = readU64(bytes, at)
    const flag = bytes[at + 8] as number
    const length = readU32(bytes, at + 9)
    if (term < previousTerm || term > message.term || flag > 1 || dataAt + length > bytes.length)
      return undefined
    const data = new Uint8Array(bytes.buffer, bytes.byteOffset + dataAt, length)
    entries.push(toEntry(message.index + 1 + entries.length, term, flag === 1, data))
    dataAt += length
    previousTerm = term
  }
  return dataAt === bytes.length ? entries : undefined
}

function readMembers(bytes: Uint8Array, count: number): EngineMembers | undefined {
  const voters: number[] = []
  const learners: number[] = []
  const ids = new Set<number>()
  for (let at = headerBytes; ids.size < count; at += itemBytes) {
    const id = readU64(bytes, at)
    if (id === 0 || !Number.isSafeInteger(id) || ids.has(id)) return undefined
    ids.add(id)
    if (bytes[at + 8] === 0) voters.push(id)
    else learners.push(id)
  }
  return voters.length > 0 && bytes.length === headerBytes + count * itemBytes
    ? { voters, learners }
    : undefined
}

/** In etcd, a new leader's no-op is a normal entry without data. */
export function toEntry(index: number, term: number, isConfig: boolean, data: Uint8Array): EngineEntry {
  return { index, term, kind: isConfig ? 'config' : data.length === 0 ? 'noop' : 'command', data }
}
