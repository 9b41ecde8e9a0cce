/** What the log and the hard state of one node share: what is stored, and the one path by which that is changed. */
import type { FailpointRegistry } from '../../failpoints/index.ts'
import type { RaftOperation, StoreObserver } from '../base/index.ts'
import {
  FormatVersionError,
  InvalidArgumentError,
  type LogId,
  messageOf,
  PurgeRefusedError,
  raftEngineSites,
} from '../base/index.ts'
import { bytesCodec, type Codec } from '../codec/index.ts'
import type { LogOp, LogStore } from '../log/index.ts'
import { assertOwnLog, EngineLog, type EngineWrite, encodeWith } from '../log/index.ts'
import {
  dataOf,
  decodeHeader,
  type EntryHeader,
  encodeEntry,
  entryFormatVersion,
  type RaftEntry,
} from './entry.ts'
import { type Change, type RaftState, termAt } from './raft-state.ts'
import {
  decodeHead,
  decodeNumber,
  decodeVote,
  encodeHead,
  encodeNumber,
  encodeVote,
  type HardState,
  type Head,
  metaKeys,
  noLogId,
} from './records.ts'

export interface RaftLogOptions<T> {
  /** How the data of entries becomes bytes. Default: it is bytes already. */
  readonly codec?: Codec<T> | undefined
  readonly failpoints?: FailpointRegistry | undefined
  /** Told of the writes that fail before they reach the log; the log tells its own observer of the others. */
  readonly observer?: StoreObserver | undefined
}

export class RaftCore<T> {
  readonly log: LogStore
  readonly #engineLog: EngineLog
  readonly #codec: Codec<T>
  /** How far something durable beside a log of this state has what is in it. Default: whoever purges knows. */
  coveredIndex: (state: RaftState) => number = () => Number.POSITIVE_INFINITY
  /** As the log has it; `undefined` until somebody asks, and after a write that the log may have refused. */
  #state: RaftState | undefined
  /** How many writes are visible, and may not be durable. */
  #waiting = 0

  /** @throws {InvalidArgumentError} no Raft log @throws {CorruptionError} the log does not begin where it should */
  constructor(log: LogStore, { codec, failpoints, observer }: RaftLogOptions<T>) {
    this.log = log
    this.#engineLog = new EngineLog(log, { failpoints, observer, sites: raftEngineSites })
    this.#codec = codec ?? (bytesCodec as Codec<unknown> as Codec<T>)
    this.#assertRaftLog()
    this.#rememberTerms()
  }

  /** @throws {LogClosedError} @throws {PoisonedError} */
  get state(): RaftState {
    // What is remembered must not outlive the log: reading its end refuses one that is closed or poisoned.
    const lastIndex = Math.max(0, this.log.nextIndex - 1)
    this.#state ??= { log: this.log.name, lastIndex, hardState: this.#hardState(), ...this.#head() }
    return this.#state
  }

  /** Durable when it returns, unless nothing but a commit index or a purge has changed. */
  write(operation: RaftOperation, change: (state: RaftState) => Change<T>): void {
    const plan = this.#planOf(operation, change)
    this.#engineLog.write(operation, 'commit', plan.make)
    // An observer may have written since.
    this.#state ??= plan.after
  }

  /** Visible when it returns; durable when the promise resolves. */
  async writeSoon(operation: RaftOperation, change: (state: RaftState) => Change<T>): Promise<void> {
    this.#waiting += 1
    try {
      const plan = this.#planOf(operation, change)
      const end = this.log.nextIndex
      const written = this.#engineLog.writeSoon(operation, plan.make)
      try {
        // That the log has refused it is known later, but it has surely taken what has moved its end.
        if (this.log.nextIndex !== end) this.#state ??= plan.after
      } catch {
        // The write has poisoned the log, and says so below.
      }
      await written
    } finally {
      this.#waiting -= 1
    }
  }

  /** Hits the failpoint in front of a read. */
  assertReadable(index?: number): void {
    this.#engineLog.assertReadable(index)
  }

  /** The entries of `[low, high)`, all of which are there, or the first of them. */
  entries(low: number, high: number, maxBytes: number): RaftEntry<T>[] {
    const { state } = this
    return this.log.read(low, high, { maxBytes }).map((bytes, offset) => {
      const index = low + offset
      const { term, kind, tag } = this.#header(state, index, bytes)
      const data = this.#decode(index, bytes)
      return tag === undefined ? { index, term, kind, data } : { index, term, kind, tag, data }
    })
  }

  #decode(index: number, bytes: Uint8Array): T {
    try {
      return this.#codec.decode(dataOf(bytes))
    } catch (cause) {
      const what = `entry ${index} of ${bytes.length} bytes does not decode (${messageOf(cause)})`
      throw this.#engineLog.corrupt({ index }, what, cause)
    }
  }

  #header(state: RaftState, index: number, bytes: Uint8Array): EntryHeader {
    const version = bytes[0] ?? 0
    if (version > entryFormatVersion)
      throw new FormatVersionError(this.log.name, version, entryFormatVersion, `entry ${index}`)
    const header = decodeHeader(bytes)
    const term = termAt(state, index)
    if (header?.term === term) return header
    const what =
      header === undefined
        ? `entry ${index} of ${bytes.length} bytes is no Raft entry`
        : `entry ${index} has term ${header.term}, where term ${term} was written`
    throw this.#engineLog.corrupt({ index, actualBytes: bytes.length }, what)
  }

  /** `after` is what `change` makes of the state, once `make` was called. */
  #planOf(operation: RaftOperation, change: (state: RaftState) => Change<T>) {
    const plan = {
      after: undefined as RaftState | undefined,
      make: () => {
        const changed = change(this.state)
        plan.after = changed.state
        return this.#translate(operation, changed)
      },
    }
    return plan
  }

  /** `undefined`: there is nothing to write. */
  #translate(operation: RaftOperation, { state, suffix }: Change<T>): EngineWrite | undefined {
    const before = this.state
    // Whoever is told of the write may write, too.
    this.#state = undefined
    const { hardState, boundary, terms } = state
    if (boundary.index > before.boundary.index) this.#assertCovered(state)
    const ops: LogOp[] = []
    const isVoteSame =
      hardState?.currentTerm === before.hardState?.currentTerm &&
      hardState?.votedFor === before.hardState?.votedFor
    if (hardState && !isVoteSame)
      ops.push({ kind: 'setMeta', key: metaKeys.vote, value: encodeVote(hardState) })
    if (hardState?.commit !== undefined && hardState.commit !== before.hardState?.commit)
      ops.push({ kind: 'setMeta', key: metaKeys.commit, value: encodeNumber(hardState.commit) })
    if (boundary !== before.boundary || terms !== before.terms)
      ops.push({ kind: 'setMeta', key: metaKeys.head, value: encodeHead(state) })
    const begin = boundary.index + 1
    // A fresh log begins at 0, and a Raft log at 1: its first write says so.
    if (this.log.compactedIndex !== begin && (ops.length > 0 || suffix !== undefined))
      ops.push({ kind: 'trim', upTo: begin }, { kind: 'compact', index: begin })
    if (suffix !== undefined) {
      const entries = suffix.entries.map((entry, position) => this.#encode(entry, position))
      ops.push({ kind: 'replaceSuffix', from: suffix.from, entries })
    }
    // What is there already may not be durable yet, and whoever asks for it again is about to answer for it. Nobody answers for a purge.
    const isSettled = operation === 'purge' || (this.#waiting === 0 && operation !== 'install_snapshot')
    if (ops.length === 0 && isSettled) return undefined
    const mayWait = isVoteSame && suffix === undefined && deferredOperations.includes(operation)
    return { class: isSettled && mayWait ? 'deferred' : 'commit', ops }
  }

  #assertCovered(state: RaftState): void {
    const { index } = state.boundary
    const covered = this.coveredIndex(state)
    if (index > covered) throw new PurgeRefusedError(this.log.name, index, covered)
  }

  #encode(entry: RaftEntry<T>, position: number): Uint8Array {
    return encodeEntry(
      entry,
      encodeWith(this.#codec, entry.data, () => `entries[${position}].data`),
    )
  }

  #hardState(): HardState | undefined {
    const vote = this.#engineLog.readMeta(metaKeys.vote, decodeVote)
    const commit = this.#engineLog.readMeta(metaKeys.commit, decodeNumber)
    if (commit === undefined) return vote
    return { ...(vote ?? { currentTerm: 0, votedFor: undefined }), commit }
  }

  #head(): Head {
    return this.#engineLog.readMeta(metaKeys.head, decodeHead) ?? { boundary: noLogId, terms: [] }
  }

  #assertRaftLog(): void {
    assertOwnLog(this.log, 'Raft')
    const { name, firstIndex, nextIndex, compactedIndex } = this.log
    const { boundary } = this.#head()
    const begin = boundary.index + 1
    if (compactedIndex === begin && firstIndex === begin) return
    if (boundary.index === 0 && nextIndex === 0) return
    const found = `it begins at ${firstIndex} and is compacted below ${compactedIndex}`
    if (boundary.index > 0) throw this.#engineLog.corrupt({}, `${found}, and should begin at ${begin}`)
    throw new InvalidArgumentError(
      'log',
      `Cannot use log "${name}" as a Raft log: ${found}, as no Raft log does; give each engine a log of its own`,
    )
  }

  /** A log of version 0.1 has its terms in its entries alone: these are read once. */
  #rememberTerms(): void {
    const { boundary, terms } = this.#head()
    if (terms.length > 0 || this.log.nextIndex <= boundary.index + 1) return
    const found: LogId[] = []
    for (const { index, value } of this.log.entries()) {
      const term = decodeHeader(value)?.term
      if (term === undefined) throw this.#engineLog.corrupt({ index }, `entry ${index} is no Raft entry`)
      if (found.at(-1)?.term !== term) found.push({ index, term })
    }
    this.log.defer([{ kind: 'setMeta', key: metaKeys.head, value: encodeHead({ boundary, terms: found }) }])
  }
}

/** Durable with whatever is written next, where they leave term and vote as they are. */
const deferredOperations: readonly RaftOperation[] = ['purge', 'save_hard_state']
