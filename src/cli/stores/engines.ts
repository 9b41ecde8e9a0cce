/** Interprets a log's metadata and entries for the engine that wrote them. Works on corrupt logs too. */

import { CorruptionError } from '../../base/index.ts'
import { identityCodec, identityKey } from '../../cluster/internal.ts'
import type { CorruptLog, LogCut, LogEntry, LogView } from '../../log/index.ts'
import { PaxosStorage } from '../../paxos/index.ts'
import { paxosMetaKeys as paxosKeys } from '../../paxos/internal.ts'
import type { LogId, LogTermView } from '../../raft/index.ts'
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
  noLogId,
  type RaftState,
  raftMetaKeys,
} from '../../raft/internal.ts'
import { decodeEnvelope } from '../../replica/internal.ts'
import { type Item, isIntegrityError, tryRead } from './store.ts'

export interface CutRequest {
  readonly from: number
  readonly to: number
  /** The state or snapshot that covers everything before `from`, if the log's start moves. */
  readonly base?: LogId | undefined
  /** Prepares the log to start a new cluster, in a term above this one. */
  readonly newClusterAfterTerm?: number | undefined
}

export interface EngineAdapter {
  readonly kind: string
  /** The prefix of its metadata keys. */
  readonly prefix: string
  readonly summary: Readonly<Record<string, () => unknown>>
  /** Whether every index within the bounds must have an entry. */
  readonly isDense: boolean
  /** The log's bounds in a state machine's numbering. Absent for a plain log. */
  readonly positions?: LogTermView & { indexAfter(applied: LogId): number }
  /** Whether the log holds a snapshot of its trimmed entries, as Paxos storage can. */
  readonly hasOwnSnapshot?: boolean
  readonly raft?: RaftState & { readonly isClusterMember: boolean }
  /** @throws {CorruptionError} If the entry contradicts the metadata. */
  validate(entry: LogEntry): void
  item(entry: LogEntry): Item
  /** Adjusts the metadata to a log that has only the requested range, whose entries are `kept`. */
  cut(request: CutRequest, kept: Iterable<LogEntry | CorruptionError>): LogCut
}

export function detectEngine(view: LogView, salvaged: CorruptLog | undefined): EngineAdapter {
  const has = (prefix: string): boolean => view.metaKeys().some((key) => key.startsWith(prefix))
  return has('raft.') ? raft(view, salvaged) : has('paxos.') ? paxos(view, salvaged) : plain(view)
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
  const owner = readMeta(view, identityKey, identityCodec.decode)
  const metadata = readMeta(view, raftMetaKeys.logMetadata, decodeRaftLogMetadata) ?? {
    boundary: noLogId,
    terms: [],
  }
  const vote = readMeta(view, raftMetaKeys.vote, decodeVote) ?? { currentTerm: 0, votedFor: undefined }
  const commit = readCommitIndex(view, raftMetaKeys.commit, salvaged)
  const term = (index: number): number =>
    (metadata.terms.findLast((first) => first.index <= index) ?? metadata.boundary).term
  const boundaryIndex = Math.max(0, view.compactedIndex - 1)
  const boundary = { index: boundaryIndex, term: term(boundaryIndex) }
  const lastIndex = Math.max(0, view.nextIndex - 1)
  const state = { log: view.name, hardState: { ...vote, commit }, boundary, terms: metadata.terms, lastIndex }
  const decodeContent = (value: Uint8Array): Item =>
    owner ? decodeProposalItem(entryData(value)) : { data: entryData(value) }
  return {
    kind: 'Raft storage',
    prefix: 'raft.',
    isDense: true,
    raft: { ...state, isClusterMember: owner !== undefined },
    positions: {
      name: view.name,
      purgeBoundary: boundary,
      lastIndex,
      term,
      indexAfter: ({ index }) => index + 1,
    },
    summary: {
      term: () => vote.currentTerm,
      votedFor: () => vote.votedFor ?? null,
      committedIndex: () => committedIndex(state) || undefined,
      firstIndex: () => boundary.index + 1,
      lastEntry: () => ({ index: lastIndex, term: term(lastIndex) }),
      boundary: () => boundary,
      [owner ? 'lastMembershipChange' : 'members']: () => newestConfig(view, decodeContent),
    },
    validate({ index, value }) {
      const found = decodeEntryHeader(value)?.term
      // In a corrupt log, the commit that recorded a newer term may be lost.
      if (found === term(index) || (salvaged && found !== undefined && found > term(index))) return
      const problem =
        found === undefined ? 'is not a Raft entry' : `has term ${found}, expected ${term(index)}`
      throw new CorruptionError({ log: view.name, index }, `entry ${index} ${problem}`)
    },
    item({ index, value }) {
      const header = decodeEntryHeader(value)
      return { index, ...header, ...(owner && header?.kind === 'noop' ? undefined : decodeContent(value)) }
    },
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
        if (owner) meta.set(identityKey, identityCodec.encode({ ...owner, isRestored: true }))
      }
      if (currentTerm > vote.currentTerm)
        meta.set(raftMetaKeys.vote, encodeVote({ currentTerm, votedFor: undefined }))
      if (commit !== undefined)
        meta.set(raftMetaKeys.commit, encodeNumber(Math.max(base.index, Math.min(commit, to - 1))))
      return { from, to, compactedIndex: base.index + 1, meta }
    },
  }
}

function paxos(view: LogView, salvaged: CorruptLog | undefined): EngineAdapter {
  const storage = new PaxosStorage<unknown>(view)
  const common = plain(view)
  return {
    ...common,
    kind: 'Paxos storage',
    prefix: 'paxos.',
    hasOwnSnapshot: view.metaKeys().includes(paxosKeys.snapshot),
    positions: {
      name: view.name,
      purgeBoundary: { index: view.firstIndex, term: 0 },
      lastIndex: view.nextIndex,
      term: () => 0,
      indexAfter: ({ index }) => index,
    },
    summary: {
      promise: () => storage.getPromise(),
      acceptedRound: () => storage.getAcceptedRound(),
      decidedIndex: () => storage.getDecidedIdx(),
      ...common.summary,
      stopSign: () => storage.getStopsign(),
      snapshotBytes: () => view.getMeta(paxosKeys.snapshot)?.length,
    },
    cut({ from, to, base = noLogId }) {
      const compactedIndex = Math.max(view.compactedIndex, base.index)
      const end = Math.max(to, compactedIndex)
      const meta = new Map<string, Uint8Array | undefined>()
      if (end < view.nextIndex || base.index > 0 || salvaged) {
        const decided = Math.min(readCommitIndex(view, paxosKeys.decidedIdx, salvaged) ?? 0, end)
        meta.set(paxosKeys.decidedIdx, encodeNumber(Math.max(decided, base.index)))
      }
      // A stop sign follows the last entry, so remove it if that entry is removed.
      if (end < view.nextIndex) meta.set(paxosKeys.stopsign, undefined)
      return { from, to, compactedIndex, meta }
    },
  }
}

/** Treats a corrupt value as absent. The store reports it separately. */
function readMeta<T>(view: LogView, key: string, decode: (bytes: Uint8Array) => T): T | undefined {
  const bytes = tryRead(() => view.getMeta(key))
  return bytes === undefined || isIntegrityError(bytes) ? undefined : decode(bytes)
}

/** A commit index saved after a lost commit may refer to entries that the lost commit replaced. */
function readCommitIndex(view: LogView, key: string, salvaged: CorruptLog | undefined): number | undefined {
  const latest = readMeta(view, key, decodeNumber)
  if (latest === undefined || salvaged?.lastCertain === undefined) return latest
  return decodeNumber(salvaged.lastCertain.meta.get(key) ?? encodeNumber(0))
}

/** Decodes an entry written by `holdfast/cluster`. */
function decodeProposalItem(data: Uint8Array): Item {
  const { session, sequence, proposals } = decodeEnvelope(data, 'log')
  return { proposal: `${session}-${sequence}`, data: proposals[0]?.payload }
}

const entriesPerStep = 1000

/** Searches backwards in blocks, because the log reads much faster forwards. */
function newestConfig(view: LogView, decodeContent: (value: Uint8Array) => Item): Item | undefined {
  for (let to = view.nextIndex; to > view.firstIndex; to -= entriesPerStep) {
    let found: Item | undefined
    for (const { index, value } of view.entries(Math.max(0, to - entriesPerStep), to))
      if (decodeEntryHeader(value)?.kind === 'config') found = { index, ...decodeContent(value) }
    if (found !== undefined) return found
  }
  return undefined
}
