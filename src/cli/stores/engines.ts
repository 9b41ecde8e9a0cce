/** Interprets a log's metadata and entries for the engine that wrote them. Works on corrupt logs too. */

import type { LogId } from '../../base/index.ts'
import { CorruptionError } from '../../base/index.ts'
import type { LogEntry, LogView, StoredLog } from '../../storage/log/index.ts'
import { kindKey, storedEntries } from '../../storage/log/index.ts'
import { decodeStopSign, paxosMetaKeys as paxosKeys, readPaxosStore } from '../../storage/paxos/index.ts'
import {
  committedIndex,
  decodeEntryHeader,
  decodeNumber,
  decodeRaftLogMetadata,
  decodeVote,
  entryData,
  isBareNoop,
  noLogId,
  type RaftState,
  raftMetaKeys,
} from '../../storage/raft/index.ts'
import { describeTermlessLog, type LogTermView } from '../../storage/snapshots/index.ts'
import { type Decoder, decoderFor } from '../decoder.ts'
import { InconclusiveError } from '../errors.ts'
import type { EngineRecords, PositionedEntry } from '../extension.ts'
import { type Item, isIntegrityError, type ReportFields, readMeta, readSummary, tryRead } from './store.ts'

/** A log in a state machine's numbering. */
export interface LogPositions extends LogTermView {
  /** Returns the log's own index of the entry that follows `applied`. */
  indexAfter(applied: LogId): number
  toEntry(entry: LogEntry): PositionedEntry
  /**
   * Returns the fields of the summary by which the nodes of a cluster are compared.
   *
   * @param snapshot The newest snapshot, which is ahead of the log until the node has installed it.
   */
  describeEnd(snapshot: LogId | undefined): ReportFields
}

export interface EngineAdapter {
  readonly kind: string
  readonly summary: Readonly<Record<string, () => unknown>>
  /** Whether every index within the bounds must have an entry. */
  readonly isDense: boolean
  /** Absent for a plain log. */
  readonly positions?: LogPositions
  /** Whether the log holds a snapshot of its trimmed entries, as Paxos storage can. */
  readonly hasOwnSnapshot?: boolean
  /** Whether only a snapshot can cover the trimmed entries, because an `Applier` starts from one even beside a state. */
  readonly needsSnapshot?: boolean
  readonly raft?: RaftState
  /** @throws {CorruptionError} If the entry contradicts the metadata. */
  validate(entry: LogEntry): void
  /** Throws an integrity error if the engine could not decode the entry. */
  item(entry: LogEntry): Item
}

/** @throws {InconclusiveError} If the log has recorded a kind that this version does not know. */
export function openEngine(
  view: StoredLog,
  isCorrupt: boolean,
  records: EngineRecords | undefined,
): EngineAdapter {
  const kind = readMeta(view, kindKey, (bytes) => Buffer.from(bytes).toString())
  if (kind === undefined) return plain(view, records)
  if (kind === 'raft') return raft(view, isCorrupt, records)
  if (kind === 'paxos') return paxos('Paxos storage', view, records)
  if (kind === 'acceptor') return { ...paxos('Paxos acceptor', view, records), needsSnapshot: true }
  throw new InconclusiveError(
    `Log "${view.name}" is of the unknown kind ${JSON.stringify(kind)}. Use the version of Holdfast that wrote it`,
  )
}

/** Returns the decoder for the codec whose name is stored under `key`. */
export function recordedDecoder(view: LogView, key: string): Decoder | undefined {
  return decoderFor(readMeta(view, key, (bytes) => Buffer.from(bytes).toString()))
}

function plain(view: LogView, records: EngineRecords | undefined): EngineAdapter {
  return {
    kind: 'log',
    summary: {
      firstIndex: () => view.firstIndex,
      nextIndex: () => view.nextIndex,
      compactedIndex: () => view.compactedIndex,
    },
    isDense: records?.isDense ?? false,
    validate() {},
    item: ({ index, value }) => ({ index, ...(records?.decodeEntry?.(value, index) ?? { data: value }) }),
  }
}

function raft(view: LogView, isCorrupt: boolean, records: EngineRecords | undefined): EngineAdapter {
  const metadata = readMeta(view, raftMetaKeys.logMetadata, decodeRaftLogMetadata) ?? {
    boundary: noLogId,
    terms: termsOfEntries(view),
  }
  const vote = readMeta(view, raftMetaKeys.vote, decodeVote) ?? { currentTerm: 0, votedFor: undefined }
  const commit = readMeta(view, raftMetaKeys.commit, decodeNumber)
  const term = (index: number): number =>
    (metadata.terms.findLast((first) => first.index <= index) ?? metadata.boundary).term
  const boundaryIndex = Math.max(0, view.compactedIndex - 1)
  const boundary = { index: boundaryIndex, term: term(boundaryIndex) }
  const lastIndex = Math.max(0, view.nextIndex - 1)
  const state = { log: view.name, hardState: { ...vote, commit }, boundary, terms: metadata.terms, lastIndex }
  const toEntry = ({ index, value }: LogEntry): PositionedEntry => {
    const { term = 0, kind } = decodeEntryHeader(value) ?? {}
    return { index, term, data: kind === 'noop' ? new Uint8Array() : entryData(value) }
  }
  const decoder = recordedDecoder(view, raftMetaKeys.codec)
  const decodeContent = (entry: LogEntry): Item => {
    if (records?.decodeEntry) return records.decodeEntry(toEntry(entry).data, entry.index)
    return isBareNoop(entry.value) ? {} : { data: entryData(entry.value), decoder }
  }
  const contains = (id: LogId): boolean =>
    boundary.index <= id.index && id.index <= lastIndex && term(id.index) === id.term
  return {
    kind: 'Raft storage',
    isDense: true,
    raft: state,
    positions: {
      name: view.name,
      purgeBoundary: boundary,
      lastIndex,
      term,
      indexAfter: ({ index }) => index + 1,
      contains,
      toEntry,
      describeEnd: (snapshot) => ({
        lastEntry:
          snapshot && snapshot.index > boundary.index && !contains(snapshot)
            ? { index: snapshot.index, term: snapshot.term }
            : { index: lastIndex, term: term(lastIndex) },
      }),
    },
    summary: {
      term: () => vote.currentTerm,
      votedFor: () => vote.votedFor ?? null,
      committedIndex: () => committedIndex(state) || undefined,
      firstIndex: () => boundary.index + 1,
      lastEntry: () => ({ index: lastIndex, term: term(lastIndex) }),
      boundary: () => boundary,
      [records?.decodeEntry ? 'lastMembershipChange' : 'members']: () => newestConfig(view, decodeContent),
    },
    validate({ index, value }) {
      const found = decodeEntryHeader(value)?.term
      // In a corrupt log, the commit that recorded a newer term may be lost.
      if (found === term(index) || (isCorrupt && found !== undefined && found > term(index))) return
      const problem =
        found === undefined ? 'is not a Raft entry' : `has term ${found}, expected ${term(index)}`
      throw new CorruptionError({ log: view.name, index }, `entry ${index} ${problem}`)
    },
    item: (entry) => ({ index: entry.index, ...decodeEntryHeader(entry.value), ...decodeContent(entry) }),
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

function paxos(kind: string, view: StoredLog, records: EngineRecords | undefined): EngineAdapter {
  const store = readPaxosStore(view)
  const common = plain(view, records)
  const decoder = recordedDecoder(view, paxosKeys.entryCodec)
  const dataOf = (value: Uint8Array): Uint8Array => {
    const entry = decoder?.(value, {})
    return entry instanceof Uint8Array ? entry : value
  }
  const decidedIndex = Math.min(readMeta(view, paxosKeys.decidedIdx, decodeNumber) ?? 0, view.nextIndex)
  return {
    ...common,
    item: ({ index, value }) => ({
      index,
      ...(records?.decodeEntry?.(dataOf(value), index) ?? { data: value, decoder }),
    }),
    kind,
    // A snapshot that cannot be read is reported as corrupt, and not as missing too.
    hasOwnSnapshot:
      view.metaKeys().includes(paxosKeys.snapshot) && tryRead(() => store.hasCurrentSnapshot()) !== false,
    positions: {
      ...describeTermlessLog(view, decidedIndex),
      indexAfter: ({ index }) => index,
      toEntry: ({ index, value }) => ({ index: index + 1, term: 0, data: dataOf(value) }),
      describeEnd: (snapshot) =>
        readSummary({
          acceptedRound: () => store.acceptedRound(),
          nextIndex: () => Math.max(view.nextIndex, snapshot?.index ?? 0),
          decidedIndex: () => Math.max(store.decidedIdx(), snapshot?.index ?? 0),
        }),
    },
    summary: {
      promise: () => store.promise(),
      acceptedRound: () => store.acceptedRound(),
      decidedIndex: () => store.decidedIdx(),
      ...common.summary,
      stopSign: () => store.engineLog.readMeta(paxosKeys.stopsign, decodeStopSign),
      snapshotBytes: () => view.getMeta(paxosKeys.snapshot)?.length,
    },
  }
}

const entriesPerStep = 1000

/** Searches backwards in blocks, because the log reads much faster forwards. */
function newestConfig(view: LogView, decodeContent: (entry: LogEntry) => Item): Item | undefined {
  for (let to = view.nextIndex; to > view.firstIndex; to -= entriesPerStep) {
    let found: Item | undefined
    for (const { index, value } of storedEntries(view, Math.max(0, to - entriesPerStep), to))
      if (decodeEntryHeader(value)?.kind === 'config') {
        const { data, decoder } = decodeContent({ index, value })
        found = { index, data, decoder }
      }
    if (found !== undefined) return found
  }
  return undefined
}
