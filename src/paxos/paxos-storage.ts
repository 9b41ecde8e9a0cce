/**
 * OmniPaxos's storage contract on a {@link LogStore}: each operation is translated into the log's ops, and each falls into
 * one of two classes. What the engine answers for right afterwards is committed; what it can learn again is deferred.
 *
 * @see OmniPaxos, `omnipaxos/src/storage/mod.rs`, trait `Storage`: indexes are absolute, as since 0.2.3
 */
import { randomBytes } from 'node:crypto'
import type { FailpointRegistry } from '../../failpoints/index.ts'
import type { StoreObserver } from '../base/index.ts'
import {
  checkIndex,
  InvalidArgumentError,
  paxosAtomicWriteName,
  paxosEngineSites,
  paxosOperationNames,
  show,
  WriteFailedError,
} from '../base/index.ts'
import { type Codec, createCborCodec, readU64, writeU64 } from '../codec/index.ts'
import type { LogOp, LogStore } from '../log/index.ts'
import { assertOwnLog, EngineLog, type EngineWrite, encodeWith } from '../log/index.ts'
import { type Ballot, decodeBallot, encodeBallot } from './ballot.ts'
import { checkOperations, type StoredPaxos } from './check-operations.ts'
import { isDeferred, type PaxosOp } from './operations.ts'
import { decodeStopSign, encodeStopSign, type StopSign } from './stop-sign.ts'

export interface PaxosStorageOptions<T, S> {
  /** How entries become bytes. Default: CBOR. */
  readonly entryCodec?: Codec<T> | undefined
  /** How snapshots become bytes. Default: CBOR. */
  readonly snapshotCodec?: Codec<S> | undefined
  readonly failpoints?: FailpointRegistry | undefined
  /** Told of the writes that fail before they reach the log; the log tells its own observer of the others. */
  readonly observer?: StoreObserver | undefined
}

export const metaKeys = {
  promise: 'paxos.promise',
  acceptedRound: 'paxos.accepted_round',
  decidedIdx: 'paxos.decided_idx',
  snapshot: 'paxos.snapshot',
  stopsign: 'paxos.stopsign',
  /** Of the last write that was gathered: another each time. */
  mark: 'paxos.mark',
} as const

/**
 * What an OmniPaxos node stores: entries `T`, snapshots `S`, and its promises.
 *
 * A write that throws has changed nothing. `InvalidArgumentError` also says what an engine that keeps the rules of Paxos does not do: go
 * back behind a promise or an accepted round, accept in a round that it has not promised, replace a decided entry, or decide more than it
 * has. Every call throws what the log throws: `LogClosedError` after close,
 * `PoisonedError` when it is not known what a failed write left on disk, `WriteFailedError` when the disk refuses, `CorruptionError` when
 * what is read is not what was written, or does not decode.
 */
export class PaxosStorage<T, S = unknown> {
  readonly #log: LogStore
  readonly #engineLog: EngineLog
  readonly #entryCodec: Codec<T>
  readonly #snapshotCodec: Codec<S>
  /** While an engine's writes are gathered: all of them. */
  #gathered: Promise<void>[] | undefined

  /**
   * Takes over `log`: closing the storage closes it.
   * @throws {InvalidArgumentError} another engine has written to it
   */
  constructor(log: LogStore, options: PaxosStorageOptions<T, S> = {}) {
    this.#log = log
    this.#entryCodec = options.entryCodec ?? createCborCodec<T>()
    this.#snapshotCodec = options.snapshotCodec ?? createCborCodec<S>()
    const { failpoints, observer } = options
    this.#engineLog = new EngineLog(log, { failpoints, observer, sites: paxosEngineSites })
    assertOwnLog(log, 'Paxos')
  }

  /** The log underneath. */
  get log(): LogStore {
    return this.#log
  }

  /** Appends `entry`. Durable when it returns. Returns the log's length afterwards. */
  appendEntry(entry: T): number {
    return this.#writeOne({ kind: 'appendEntry', entry })
  }

  /** Appends `entries`, all or none. Durable when it returns. Returns the log's length afterwards. */
  appendEntries(entries: readonly T[]): number {
    return this.#writeOne({ kind: 'appendEntries', entries })
  }

  /**
   * Removes every entry at or above `from` and appends `entries` there, in one step. Durable when it returns. Beyond the end
   * of the log, without entries, nothing changes. Returns the log's length afterwards.
   * @throws {CompactedError} `from` was trimmed or compacted
   * @throws {LogGapError} there are entries and `from` is beyond the end
   */
  appendOnPrefix(from: number, entries: readonly T[]): number {
    return this.#writeOne({ kind: 'appendOnPrefix', from, entries })
  }

  /** Stores the highest round promised. Durable when it returns. */
  setPromise(ballot: Ballot): void {
    this.#writeOne({ kind: 'setPromise', ballot })
  }

  /** The highest round promised, or `undefined` before the first promise. */
  getPromise(): Ballot | undefined {
    return this.#readMeta(metaKeys.promise, decodeBallot)
  }

  /** Stores the round in which entries were last accepted. Durable when it returns. */
  setAcceptedRound(ballot: Ballot): void {
    this.#writeOne({ kind: 'setAcceptedRound', ballot })
  }

  /** The round in which entries were last accepted, or `undefined` before the first. */
  getAcceptedRound(): Ballot | undefined {
    return this.#readMeta(metaKeys.acceptedRound, decodeBallot)
  }

  /** Stores how far the log is decided: the index after the last decided entry. Deferred. */
  setDecidedIdx(index: number): void {
    this.#writeOne({ kind: 'setDecidedIdx', index })
  }

  /** The index after the last decided entry. 0 before the first. */
  getDecidedIdx(): number {
    return this.#readMeta(metaKeys.decidedIdx, decodeIndex) ?? 0
  }

  /** The entries of `[from, to)`, or none when any of them is missing. */
  getEntries(from: number, to: number): T[] {
    this.#engineLog.assertReadable(from)
    return this.#log.read(from, to).map((bytes, offset) => this.#decodeEntry(from + offset, bytes))
  }

  /** The entries that are there at or above `from`. */
  getSuffix(from: number): T[] {
    this.#engineLog.assertReadable(from)
    return Array.from(this.#log.entries(from), ({ index, value }) => this.#decodeEntry(index, value))
  }

  /**
   * `nextIndex - compactedIndex`: how many entries the log holds above the compaction floor. The engine adds the floor to it
   * to know how far it has accepted.
   */
  getLogLen(): number {
    return this.#log.nextIndex - this.#log.compactedIndex
  }

  /** Removes the entries below `upTo`. Deferred. Move the compaction floor there in the same {@link writeAtomically}, or before. */
  trim(upTo: number): void {
    this.#writeOne({ kind: 'trim', upTo })
  }

  /** Sets the compaction floor, up or down. Deferred. */
  setCompactedIdx(index: number): void {
    this.#writeOne({ kind: 'setCompactedIdx', index })
  }

  /** The compaction floor. 0 before the first compaction. */
  getCompactedIdx(): number {
    return this.#log.compactedIndex
  }

  /** Stores the snapshot of everything below the compaction floor; `undefined` clears it. Deferred. */
  setSnapshot(snapshot: S | undefined): void {
    this.#writeOne({ kind: 'setSnapshot', snapshot })
  }

  getSnapshot(): S | undefined {
    return this.#readMeta(metaKeys.snapshot, (bytes) => this.#snapshotCodec.decode(bytes))
  }

  /** Stores the stop sign; `undefined` clears it. Durable when it returns: the engine counts it as an accepted entry. */
  setStopsign(stopsign: StopSign | undefined): void {
    this.#writeOne({ kind: 'setStopsign', stopsign })
  }

  getStopsign(): StopSign | undefined {
    return this.#readMeta(metaKeys.stopsign, decodeStopSign)
  }

  /**
   * Does `ops` in order, all or nothing, also across a crash. Durable when it returns if any of them is of the committed
   * class, else deferred.
   */
  writeAtomically(ops: readonly PaxosOp<T, S>[]): void {
    if (!Array.isArray(ops)) {
      throw new InvalidArgumentError('ops', `Cannot write ${show(ops)}: give an array of operations`)
    }
    // So that the holes of a sparse array are refused, and not passed over.
    this.#write(paxosAtomicWriteName, Array.from(ops))
  }

  /**
   * Runs `work`, in which an engine handles messages and proposals and calls this storage as often as it likes. All of that is visible at
   * once, and durable, with one flush, when this resolves with what `work` returned: only then may the engine's messages leave.
   * @param work  synchronous
   * @throws what `work` throws, or the first write that was refused: drop the engine, and start another from this storage
   */
  async gather<R>(work: () => R): Promise<R> {
    if (typeof work !== 'function') {
      throw new InvalidArgumentError('work', `Cannot gather what ${show(work)} writes: give a function`)
    }
    const gathered: Promise<void>[] = []
    this.#gathered = gathered
    try {
      return work()
    } finally {
      this.#gathered = undefined
      // One that was refused says more than what it made of the engine.
      await Promise.all(gathered)
    }
  }

  /** Makes everything deferred durable. */
  flush(): void {
    this.#log.flush()
  }

  /** Flushes and closes the log. Twice is fine. */
  close(): void {
    this.#log.close()
  }

  [Symbol.dispose](): void {
    this.close()
  }

  #writeOne(op: PaxosOp<T, S>): number {
    this.#write(paxosOperationNames[op.kind], [op])
    return this.getLogLen()
  }

  #write(operation: string, ops: readonly PaxosOp<T, S>[]): void {
    const writeClass = ops.every(isDeferred) ? 'deferred' : 'commit'
    const translate = (): EngineWrite => {
      const translated = ops.flatMap((op) => this.#translate(op))
      checkOperations(this.#stored(), ops)
      return { class: writeClass, ops: translated }
    }
    if (this.#gathered === undefined) this.#engineLog.write(operation, writeClass, translate)
    else this.#gather(operation, translate, this.#gathered)
  }

  /** What the log refuses is known when the promise rejects, and by then the engine would have written on behind it. */
  #gather(operation: string, translate: () => EngineWrite, gathered: Promise<void>[]): void {
    const value = randomBytes(8)
    const mark: LogOp = { kind: 'setMeta', key: metaKeys.mark, value }
    const written = this.#engineLog.writeSoon(operation, () => {
      const { class: writeClass, ops } = translate()
      return { class: writeClass, ops: [...ops, mark] }
    })
    written.catch(() => undefined)
    gathered.push(written)
    if (value.equals(this.#log.getMeta(metaKeys.mark) ?? new Uint8Array())) return
    const cause = new Error('the log has refused it')
    throw new WriteFailedError({ log: this.#log.name, operation, reason: 'other', inDoubt: false, cause })
  }

  #stored(): StoredPaxos {
    const log = this.#engineLog
    return {
      log: this.#log.name,
      nextIndex: this.#log.nextIndex,
      promise: () => log.readMeta(metaKeys.promise, decodeBallot),
      acceptedRound: () => log.readMeta(metaKeys.acceptedRound, decodeBallot),
      decidedIdx: () => log.readMeta(metaKeys.decidedIdx, decodeIndex) ?? 0,
      hasStopsign: () => this.#log.getMeta(metaKeys.stopsign) !== undefined,
    }
  }

  #translate(op: PaxosOp<T, S>): LogOp[] {
    switch (op?.kind) {
      case 'appendEntry':
        return [{ kind: 'append', entries: [this.#encodeEntry(op.entry, 0)] }]
      case 'appendEntries':
        return [{ kind: 'append', entries: this.#encodeEntries(op.entries) }]
      case 'appendOnPrefix':
        checkIndex('from', op.from)
        return [{ kind: 'replaceSuffix', from: op.from, entries: this.#encodeEntries(op.entries) }]
      case 'setPromise':
        return [setMeta(metaKeys.promise, encodeBallot(op.ballot))]
      case 'setAcceptedRound':
        return [setMeta(metaKeys.acceptedRound, encodeBallot(op.ballot))]
      case 'setStopsign':
        return [
          setMeta(metaKeys.stopsign, op.stopsign === undefined ? undefined : encodeStopSign(op.stopsign)),
        ]
      case 'setDecidedIdx':
        return [setMeta(metaKeys.decidedIdx, encodeIndex(op.index))]
      case 'setCompactedIdx':
        checkIndex('index', op.index)
        return [{ kind: 'compact', index: op.index }]
      case 'trim':
        return [{ kind: 'trim', upTo: op.upTo }]
      case 'setSnapshot':
        return [setMeta(metaKeys.snapshot, this.#encodeSnapshot(op.snapshot))]
      default:
        throw new InvalidArgumentError(
          'ops',
          `Cannot do ${show((op as { kind?: unknown } | undefined)?.kind ?? op)}: an operation's kind is one of ${Object.keys(paxosOperationNames).join(', ')}`,
        )
    }
  }

  #encodeEntries(entries: readonly T[]): Uint8Array[] {
    if (!Array.isArray(entries)) {
      throw new InvalidArgumentError('entries', `Cannot append ${show(entries)}: give an array of entries`)
    }
    return Array.from(entries, (entry, position) => this.#encodeEntry(entry, position))
  }

  #encodeEntry(entry: T, position: number): Uint8Array {
    return new Uint8Array(encodeWith(this.#entryCodec, entry, () => `entries[${position}]`))
  }

  #encodeSnapshot(snapshot: S | undefined): Uint8Array | undefined {
    if (snapshot === undefined) return undefined
    return new Uint8Array(encodeWith(this.#snapshotCodec, snapshot, () => 'snapshot'))
  }

  #decodeEntry(index: number, bytes: Uint8Array): T {
    const what = (): string => `entry ${index} of ${bytes.length} bytes`
    return this.#engineLog.decoding({ index }, what, () => this.#entryCodec.decode(bytes))
  }

  #readMeta<V>(key: string, decode: (bytes: Uint8Array) => V | undefined): V | undefined {
    this.#engineLog.assertReadable()
    return this.#engineLog.readMeta(key, decode)
  }
}

function setMeta(key: string, value: Uint8Array | undefined): LogOp {
  return value === undefined ? { kind: 'deleteMeta', key } : { kind: 'setMeta', key, value }
}

function encodeIndex(index: number): Uint8Array {
  checkIndex('index', index)
  const bytes = new Uint8Array(8)
  writeU64(bytes, 0, index)
  return bytes
}

function decodeIndex(bytes: Uint8Array): number | undefined {
  const index = bytes.length === 8 ? readU64(bytes, 0) : undefined
  return Number.isSafeInteger(index) ? index : undefined
}
