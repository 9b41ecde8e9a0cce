/** Interprets a log's metadata and entries for the engine that wrote them. Works on corrupt logs too. */

import { createCborCodec } from '../../base/codec/index.ts'
import type { LogId } from '../../base/index.ts'
import { CorruptionError } from '../../base/index.ts'
import type { ReplicaEntry } from '../../state/replica/index.ts'
import type { CorruptLog, LogCut, LogEntry, LogView } from '../../storage/log/index.ts'
import { readCodecName } from '../../storage/log/index.ts'
import { PaxosStorage, paxosMetaKeys as paxosKeys } from '../../storage/paxos/index.ts'
import {
  committedIndex,
  decodeEntryHeader,
  decodeNumber,
  decodeRaftLogMetadata,
  decodeVote,
  encodeNumber,
  encodeRaftLogMetadata,
  encodeVote,
  entryData,
  isBareNoop,
  noLogId,
  type RaftState,
  raftMetaKeys,
} from '../../storage/raft/index.ts'
import { describeTermlessLog, type LogTermView } from '../../storage/snapshots/index.ts'
import { readOwner, type StoreOwner } from '../cluster/store-owner.ts'
import {
  decodeReplicaEntry,
  type ReplicaRecords,
  type ReplicaReplacements,
  readReplicaRecords,
} from './replica-records.ts'
import { type Item, isIntegrityError, readMeta, tryRead } from './store.ts'

export interface CutRequest extends ReplicaReplacements {
  readonly from: number
  readonly to: number
  /** The state or snapshot that covers everything before `from`, if the log's start moves. */
  readonly base?: LogId | undefined
  /** Prepares the log to start a new cluster, in a term above this one. */
  readonly newClusterAfterTerm?: number | undefined
  /** An index that a state or snapshot proves to be committed. */
  readonly minCommitted?: number | undefined
}

/** A log in a state machine's numbering. */
export interface LogPositions extends LogTermView {
  /** Returns the log's own index of the entry that follows `applied`. */
  indexAfter(applied: LogId): number
  toEntry(entry: LogEntry): ReplicaEntry
}

export interface EngineAdapter {
  readonly kind: string
  /** The prefix of its metadata keys. */
  readonly prefix: string
  readonly summary: Readonly<Record<string, () => unknown>>
  /** Whether every index within the bounds must have an entry. */
  readonly isDense: boolean
  /** Absent for a plain log. */
  readonly positions?: LogPositions
  readonly replica?: ReplicaRecords | undefined
  /** Whether the log holds a snapshot of its trimmed entries, as Paxos storage can. */
  readonly hasOwnSnapshot?: boolean
  /** The cluster member that wrote the log, if one did. */
  readonly owner?: StoreOwner | undefined
  readonly raft?: RaftState
  /** @throws {CorruptionError} If the entry contradicts the metadata. */
  validate(entry: LogEntry): void
  /** Throws an integrity error if a replica could not decode the entry. */
  item(entry: LogEntry): Item
  /** Adjusts the metadata to a log that has only the requested range, whose entries are `kept`. */
  cut(request: CutRequest, kept: Iterable<LogEntry | CorruptionError>): LogCut
}

export function detectEngine(view: LogView, salvaged: CorruptLog | undefined): EngineAdapter {
  // A member that is waiting for its first snapshot has an identity, but no metadata of its engine yet.
  const owner = readOwner(view)
  const uses = (protocol: string): boolean =>
    owner?.protocol === protocol || view.metaKeys().some((key) => key.startsWith(`${protocol}.`))
  return uses('raft') ? raft(view, salvaged) : uses('paxos') ? paxos(view, salvaged) : plain(view)
}

function plain(view: LogView): EngineAdapter {
  return {
    kind: 'log',
    prefix: '',
    summary: {
      firstIndex: () => view.firstIndex,
      nextIndex: () => view.nextIndex,
      compactedIndex: () => view.compactedIndex,
    },
    isDense: false,
    validate() {},
    item: ({ index, value }) => ({ index, data: value }),
    cut: ({ from, to }) => ({ from, to, compactedIndex: view.compactedIndex, meta: new Map() }),
  }
}

function raft(view: LogView, salvaged: CorruptLog | undefined): EngineAdapter {
  const owner = readOwner(view)
  const metadata = readMeta(view, raftMetaKeys.logMetadata, decodeRaftLogMetadata) ?? {
    boundary: noLogId,
    terms: termsOfEntries(view),
  }
  const vote = readMeta(view, raftMetaKeys.vote, decodeVote) ?? { currentTerm: 0, votedFor: undefined }
  const commit = readCommitIndex(view, raftMetaKeys.commit, salvaged)
  const term = (index: number): number =>
    (metadata.terms.findLast((first) => first.index <= index) ?? metadata.boundary).term
  const boundaryIndex = Math.max(0, view.compactedIndex - 1)
  const boundary = { index: boundaryIndex, term: term(boundaryIndex) }
  const lastIndex = Math.max(0, view.nextIndex - 1)
  // In a corrupt log, the commit that recorded the first term after the boundary may be lost.
  const terms = [metadata.boundary, ...metadata.terms]
  const state = { log: view.name, hardState: { ...vote, commit }, boundary, terms, lastIndex }
  const replica = readReplicaRecords(view)
  const toEntry = ({ index, value }: LogEntry): ReplicaEntry => {
    const { term = 0, kind } = decodeEntryHeader(value) ?? {}
    return { index, term, data: kind === 'noop' ? new Uint8Array() : entryData(value) }
  }
  const decodeContent = (entry: LogEntry): Item => {
    if (replica) return decodeReplicaEntry(toEntry(entry).data, view.name, entry.index)
    return isBareNoop(entry.value) ? {} : { data: entryData(entry.value) }
  }
  return {
    kind: 'Raft storage',
    prefix: 'raft.',
    isDense: true,
    replica,
    owner,
    raft: state,
    positions: {
      name: view.name,
      purgeBoundary: boundary,
      lastIndex,
      term,
      indexAfter: ({ index }) => index + 1,
      contains: (id) => boundary.index <= id.index && id.index <= lastIndex && term(id.index) === id.term,
      toEntry,
    },
    summary: {
      term: () => vote.currentTerm,
      votedFor: () => vote.votedFor ?? null,
      committedIndex: () => committedIndex(state) || undefined,
      firstIndex: () => boundary.index + 1,
      lastEntry: () => ({ index: lastIndex, term: term(lastIndex) }),
      boundary: () => boundary,
      [replica ? 'lastMembershipChange' : 'members']: () => newestConfig(view, decodeContent),
    },
    validate({ index, value }) {
      const found = decodeEntryHeader(value)?.term
      // In a corrupt log, the commit that recorded a newer term may be lost.
      if (found === term(index) || (salvaged && found !== undefined && found > term(index))) return
      const problem =
        found === undefined ? 'is not a Raft entry' : `has term ${found}, expected ${term(index)}`
      throw new CorruptionError({ log: view.name, index }, `entry ${index} ${problem}`)
    },
    item: (entry) => ({ index: entry.index, ...decodeEntryHeader(entry.value), ...decodeContent(entry) }),
    cut({ from, to, base = boundary, newClusterAfterTerm }, kept) {
      const terms: LogId[] = []
      for (const entry of kept) {
        const index = entry.index ?? from
        const previous = terms.at(-1)?.term ?? -1
        const current = isIntegrityError(entry)
          ? Math.max(previous, term(index))
          : (decodeEntryHeader(entry.value)?.term ?? 0)
        if (current !== previous) terms.push({ index, term: current })
      }
      const meta = new Map<string, Uint8Array>([
        [raftMetaKeys.logMetadata, encodeRaftLogMetadata({ boundary: base, terms })],
      ])
      let currentTerm = Math.max(vote.currentTerm, (terms.at(-1) ?? base).term)
      if (newClusterAfterTerm !== undefined) {
        currentTerm = Math.max(currentTerm, newClusterAfterTerm) + 1
        if (owner) meta.set(...owner.restoredIdentity)
      }
      if (currentTerm > vote.currentTerm)
        meta.set(raftMetaKeys.vote, encodeVote({ currentTerm, votedFor: undefined }))
      if (commit !== undefined)
        meta.set(raftMetaKeys.commit, encodeNumber(Math.max(base.index, Math.min(commit, to - 1))))
      return { from, to, compactedIndex: base.index + 1, meta }
    },
  }
}

/** Rebuilds a lost table of terms from the headers of the readable entries. */
function termsOfEntries(view: LogView): LogId[] {
  const terms: LogId[] = []
  for (let index = view.firstIndex; index < view.nextIndex; index++) {
    const value = tryRead(() => view.get(index))
    const term = value === undefined || isIntegrityError(value) ? undefined : decodeEntryHeader(value)?.term
    if (term !== undefined && term !== terms.at(-1)?.term) terms.push({ index, term })
  }
  return terms
}

function paxos(view: LogView, salvaged: CorruptLog | undefined): EngineAdapter {
  // The tools never decode with the application's codecs, so they only need to present the stored names.
  const named = (key: string) => ({ ...cbor, name: readCodecName(view, key) })
  const storage = new PaxosStorage(view, {
    entryCodec: named(paxosKeys.entryCodec),
    snapshotCodec: named(paxosKeys.snapshotCodec),
  })
  const common = plain(view)
  const owner = readOwner(view)
  const replica = readReplicaRecords(view)
  const decidedIndex = Math.min(readCommitIndex(view, paxosKeys.decidedIdx, salvaged) ?? 0, view.nextIndex)
  return {
    ...common,
    ...(replica && {
      replica,
      item: ({ index, value }) => ({ index, ...decodeReplicaEntry(paxosEntryData(value), view.name, index) }),
    }),
    kind: 'Paxos storage',
    prefix: 'paxos.',
    isDense: owner !== undefined,
    owner,
    hasOwnSnapshot: view.metaKeys().includes(paxosKeys.snapshot),
    positions: {
      ...describeTermlessLog(view, decidedIndex),
      indexAfter: ({ index }) => index,
      toEntry: ({ index, value }) => ({ index: index + 1, term: 0, data: paxosEntryData(value) }),
    },
    summary: {
      promise: () => storage.getPromise(),
      acceptedRound: () => storage.getAcceptedRound(),
      decidedIndex: () => storage.getDecidedIdx(),
      ...common.summary,
      stopSign: () => storage.getStopsign(),
      snapshotBytes: () => view.getMeta(paxosKeys.snapshot)?.length,
    },
    cut({ from, to, base = noLogId, minCommitted = base.index, newClusterAfterTerm }) {
      const compactedIndex = Math.max(view.compactedIndex, base.index)
      const end = Math.max(to, compactedIndex)
      const meta = new Map<string, Uint8Array | undefined>()
      if (end < view.nextIndex || minCommitted > 0 || salvaged)
        meta.set(paxosKeys.decidedIdx, encodeNumber(Math.min(Math.max(decidedIndex, minCommitted), end)))
      // A stop sign follows the last entry, so remove it if that entry is removed.
      if (end < view.nextIndex) meta.set(paxosKeys.stopsign, undefined)
      if (newClusterAfterTerm !== undefined && owner) {
        meta.set(...owner.restoredIdentity)
        // An accepted entry may have been acknowledged, although this store has not recorded its decision.
        meta.set(paxosKeys.decidedIdx, encodeNumber(end))
        meta.set(paxosKeys.stopsign, undefined)
        // The new cluster's first round follows the promise, which a corrupt log may have lost.
        meta.set(paxosKeys.acceptedRound, undefined)
      }
      return { from, to, compactedIndex, meta }
    },
  }
}

/** A commit index saved after a lost commit may refer to entries that the lost commit replaced. */
function readCommitIndex(view: LogView, key: string, salvaged: CorruptLog | undefined): number | undefined {
  const latest = readMeta(view, key, decodeNumber)
  if (latest === undefined || salvaged?.lastCertain === undefined) return latest
  return decodeNumber(salvaged.lastCertain.meta.get(key) ?? encodeNumber(0))
}

const cbor = createCborCodec<unknown>()
/** The lowest first byte of a CBOR byte string. The first byte of a replica's entry is always lower. */
const cborByteString = 0x40

/** Returns a replica's entry, whether the storage uses `bytesCodec` or its default CBOR codec. */
function paxosEntryData(value: Uint8Array): Uint8Array {
  const decoded = (value[0] ?? 0) < cborByteString ? value : cbor.decode(value)
  return decoded instanceof Uint8Array ? decoded : value
}

const entriesPerStep = 1000

/** Searches backwards in blocks, because the log reads much faster forwards. */
function newestConfig(view: LogView, decodeContent: (entry: LogEntry) => Item): Item | undefined {
  for (let to = view.nextIndex; to > view.firstIndex; to -= entriesPerStep) {
    let found: Item | undefined
    for (const { index, value } of view.entries(Math.max(0, to - entriesPerStep), to))
      if (decodeEntryHeader(value)?.kind === 'config')
        found = { index, data: decodeContent({ index, value }).data }
    if (found !== undefined) return found
  }
  return undefined
}
