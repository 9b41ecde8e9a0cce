/**
 * The stored state of a Paxos node, and its one write path. `PaxosStorage` and `Acceptor` are two interfaces to it.
 * It keeps nothing in memory that the log has.
 */
import { paxosAtomicWriteName, paxosOperationNames } from '../../../failpoints/index.ts'
import { type Codec, readU64, writeU64 } from '../../base/codec/index.ts'
import {
  checkFields,
  checkIndex,
  checkObject,
  checkSynchronous,
  copyBytes,
  type Durability,
  formatValue,
  InvalidArgumentError,
  type LogId,
  paxosEngineSites,
} from '../../base/index.ts'
import type { LabeledLog, LogStore, PackedEntries, PackedOp } from '../log/index.ts'
import { checkCommitBytes, EngineLog, EntryPacker, StoredCodec, writeReserved } from '../log/index.ts'
import {
  describeTermlessLog,
  type LogTermView,
  type SnapshotInfo,
  type SnapshotStore,
} from '../snapshots/index.ts'
import { type Ballot, decodeBallot, encodeBallot, isSameBallot } from './ballot.ts'
import { type Advance, Batches } from './batches.ts'
import { checkOperations, type StoredPaxos } from './check-operations.ts'
import { type Covers, checkCoverage, unknownSnapshotIdx } from './coverage.ts'
import { isDeferred, opFields, type PaxosOp } from './operations.ts'
import { upToOf } from './snapshot-files.ts'
import { encodeStopSign } from './stop-sign.ts'

export const paxosMetaKeys = {
  promise: 'holdfast.paxos.promise',
  acceptedRound: 'holdfast.paxos.accepted_round',
  decidedIdx: 'holdfast.paxos.decided_idx',
  snapshot: 'holdfast.paxos.snapshot',
  snapshotIdx: 'holdfast.paxos.snapshot_idx',
  stopsign: 'holdfast.paxos.stopsign',
  entryCodec: 'holdfast.paxos.entry_codec',
  snapshotCodec: 'holdfast.paxos.snapshot_codec',
} as const

/** The open stores from which a `PaxosStorage` is assembled. */
export interface PaxosStorageDeps {
  readonly log: LogStore
  /** The state machine's snapshot files, if it has any. */
  readonly snapshots?: SnapshotStore | undefined
}

/** Interface for a state machine that persists its own state. Both methods must be synchronous. */
export interface PaxosDurableState {
  /** Returns the number of applied entries whose effects would survive a power failure, without a stop sign. */
  durableApplied(): { readonly upTo: number }
  /** Returns the membership after those entries. Required if it can change, or if a snapshot records one. */
  membership?(): { readonly bytes: Uint8Array } | undefined
}

export interface CoreSettings<T, S> {
  readonly kind: 'paxos' | 'acceptor'
  readonly entryCodec: Codec<T>
  readonly snapshotCodec: Codec<S>
  readonly strict: boolean
  readonly allowUncoveredTrims: boolean
}

interface WriteOptions {
  /** How the write becomes durable, unless all of its operations are deferred. Default: as a batch requires. */
  readonly commit?: Durability
  /** Whether the write also deletes the snapshot of `setSnapshot`, which a file has replaced. */
  readonly deletesSnapshot?: boolean
}

export class PaxosCore<T, S> {
  readonly log: LabeledLog
  readonly engineLog: EngineLog
  readonly batches: Batches
  readonly isStrict: boolean
  readonly covers: Covers
  readonly #entryCodec: StoredCodec<T>
  readonly #snapshotCodec: StoredCodec<S>
  stateMachine: PaxosDurableState | undefined
  /** Throws to refuse a snapshot file before it is published. `head` is the start of its data. */
  checkSnapshotData: ((info: SnapshotInfo, head: Uint8Array) => void) | undefined

  constructor({ log, snapshots }: PaxosStorageDeps, settings: CoreSettings<T, S>) {
    const { kind, entryCodec, snapshotCodec, strict, allowUncoveredTrims } = settings
    this.log = log
    this.engineLog = new EngineLog(log, kind, paxosEngineSites)
    this.batches = new Batches(this.engineLog)
    this.#entryCodec = new StoredCodec(log, paxosMetaKeys.entryCodec, 'entryCodec', entryCodec)
    this.#snapshotCodec = new StoredCodec(log, paxosMetaKeys.snapshotCodec, 'snapshotCodec', snapshotCodec)
    this.isStrict = strict
    this.covers = { snapshots, allowUncoveredTrims, durableUpTo: () => this.durableApplied()?.index }
    if (snapshots === undefined) return
    checkObject('deps.snapshots', snapshots, 'a `SnapshotStore`')
    snapshots.attachLog(log, {
      isCompatible: (snapshot) => this.view().contains(snapshot),
      needsSnapshot: () => this.firstReadableIndex() > (this.durableApplied()?.index ?? 0),
      purgedIndex: () => log.firstIndex,
      checkData: (info, head) => this.checkSnapshotData?.(info, head),
      flush: () => log.flush(),
    })
  }

  /** @throws {InvalidArgumentError} If there is no snapshot store. */
  get snapshots(): SnapshotStore {
    if (this.covers.snapshots !== undefined) return this.covers.snapshots
    throw new InvalidArgumentError(
      'log',
      `Log "${this.log.name}" has no snapshot store. Use PaxosStorage.open(), or pass { log, snapshots } to the constructor`,
    )
  }

  promise(): Ballot | undefined {
    return this.engineLog.readMeta(paxosMetaKeys.promise, decodeBallot)
  }

  acceptedRound(): Ballot | undefined {
    return this.engineLog.readMeta(paxosMetaKeys.acceptedRound, decodeBallot)
  }

  decidedIdx(): number {
    return this.engineLog.readMeta(paxosMetaKeys.decidedIdx, decodeIndex) ?? 0
  }

  /** Closes the snapshots, and then the log. */
  end(how: 'close' | 'abort'): void {
    try {
      this.covers.snapshots?.close()
    } finally {
      this.log[how]()
    }
  }

  /** Checks `ops`, and makes them one atomic write. */
  write(operation: string, ops: readonly PaxosOp<T, S>[], options: WriteOptions = {}): void {
    const { batches } = this
    const { commit = batches.isRunning ? 'background' : 'blocking', deletesSnapshot } = options
    batches.checkWrite(ops)
    let durability = ops.every(isDeferred) ? 'deferred' : commit
    const packer = EntryPacker.acquire()
    try {
      const logOps = this.#prepare(operation, ops, packer)
      if (deletesSnapshot)
        logOps.push(
          writeReserved(paxosMetaKeys.snapshot, undefined),
          writeReserved(paxosMetaKeys.snapshotIdx, undefined),
        )
      if (this.isStrict && options.commit === undefined) {
        const advance = this.#advanceOf(ops)
        if (batches.mustBlock(advance)) durability = 'blocking'
        batches.noteAdvance(advance)
      }
      const parts =
        operation === paxosAtomicWriteName
          ? [...new Set(ops.map(({ kind }) => paxosOperationNames[kind]))]
          : undefined
      this.engineLog.write(operation, durability, logOps, parts)
      batches.noteWrite(ops, durability === 'deferred')
    } catch (error) {
      throw batches.noteFailure(error)
    } finally {
      packer.release()
    }
  }

  #advanceOf(ops: readonly PaxosOp<T, S>[]): Advance {
    return {
      raisesDecided: ops.some((op) => op.kind === 'setDecidedIdx' && op.index > this.decidedIdx()),
      changesBallot: ops.some(
        (op) =>
          'ballot' in op &&
          !isSameBallot(op.ballot, op.kind === 'setPromise' ? this.promise() : this.acceptedRound()),
      ),
    }
  }

  #prepare(operation: string, ops: readonly PaxosOp<T, S>[], packer: EntryPacker): PackedOp[] {
    try {
      checkCommitBytes(ops.reduce((sum, op) => sum + this.#minBytesOf(op), 0))
      const logOps = ops.flatMap((op) => this.#translate(op, packer))
      for (const op of ops) checkFields('ops', op, opFields[op.kind])
      return logOps.concat(this.#recordSnapshotIdx(ops, this.isStrict ? this.#check(ops) : undefined))
    } catch (error) {
      throw this.engineLog.reportRejection(operation, error)
    }
  }

  /** Throws unless `ops` keep the invariants. Returns the result of {@link checkCoverage}. */
  #check(ops: readonly PaxosOp<T, S>[]): number | undefined {
    const stored = this.stored()
    return checkCoverage(stored, ops, checkOperations(stored, ops), this.covers)
  }

  #recordSnapshotIdx(ops: readonly PaxosOp<T, S>[], index: number | undefined): PackedOp[] {
    const key = paxosMetaKeys.snapshotIdx
    if (index !== undefined) return [writeReserved(key, encodeIndex(index))]
    const has = (kind: PaxosOp<T, S>['kind']): boolean => ops.some((op) => op.kind === kind)
    // No index is recorded by this write, so delete a record that it makes wrong. That is the case if it
    // replaces or clears the snapshot. It is also the case if the record says that no compaction has used the
    // snapshot yet, and this write is such a compaction, for which a storage without `strict` computes no
    // index.
    const isOutdated = has('setSnapshot')
      ? this.log.getMeta(key) !== undefined
      : !this.isStrict &&
        (has('trim') || has('setCompactedIdx')) &&
        this.#recordedSnapshotIdx() === unknownSnapshotIdx
    return isOutdated ? [writeReserved(key, undefined)] : []
  }

  stored(): StoredPaxos {
    return {
      log: this.log.name,
      firstIndex: this.log.firstIndex,
      nextIndex: this.log.nextIndex,
      compactedIdx: this.log.compactedIndex,
      decidedIdx: this.decidedIdx(),
      promise: () => this.promise(),
      acceptedRound: () => this.acceptedRound(),
      encodedStopsign: () => this.log.getMeta(paxosMetaKeys.stopsign),
      hasSnapshot: () => this.log.getMeta(paxosMetaKeys.snapshot) !== undefined,
      snapshotIdx: () => this.snapshotIdx(),
      conflictsWith: (from, entries) =>
        entries.some((entry, position) => {
          const stored = this.log.get(from + position)
          return (
            stored !== undefined &&
            !this.#entryCodec.isSameValue(stored, this.#entryCodec.encode(entry as T, nameOfEntry, position))
          )
        }),
    }
  }

  #recordedSnapshotIdx(): number | undefined {
    return this.engineLog.readMeta(paxosMetaKeys.snapshotIdx, decodeIndex)
  }

  snapshotIdx(): number | undefined {
    const recorded = this.#recordedSnapshotIdx()
    if (recorded !== undefined || this.log.getMeta(paxosMetaKeys.snapshot) === undefined) return recorded
    // A storage without `strict` records no index. Its snapshot is known to cover only what is compacted.
    return Math.max(this.log.firstIndex, this.log.compactedIndex) || unknownSnapshotIdx
  }

  /** Returns whether the snapshot of `setSnapshot` covers all trimmed entries. */
  hasCurrentSnapshot(): boolean {
    return (this.snapshotIdx() ?? -1) >= this.log.firstIndex
  }

  /**
   * Entries below the compacted index stay readable until they are trimmed. But if that index has passed the
   * decided index or the end of the log, it came with a leader's snapshot, and they may not be the decided ones.
   */
  firstReadableIndex(): number {
    const { firstIndex, compactedIndex } = this.log
    if (!this.isStrict || compactedIndex <= firstIndex) return firstIndex
    const isReplaced = compactedIndex > this.decidedIdx() || this.log.get(compactedIndex - 1) === undefined
    return isReplaced ? compactedIndex : firstIndex
  }

  view(): LogTermView & { readonly committedIndex: number } {
    const { name, nextIndex } = this.log
    return describeTermlessLog({ name, firstIndex: this.firstReadableIndex(), nextIndex }, this.decidedIdx())
  }

  /** Returns the position of the attached state machine as a snapshot file would record it. */
  durableApplied(): LogId | undefined {
    if (this.stateMachine === undefined) return undefined
    const applied = checkSynchronous('stateMachine.durableApplied', this.stateMachine.durableApplied())
    return { index: upToOf('stateMachine.durableApplied()', applied), term: 0 }
  }

  /** Returns the newest snapshot file from which the log continues, and which is not known to be corrupt. */
  coveringSnapshot(): SnapshotInfo | undefined {
    const { purgeBoundary, contains } = this.view()
    return this.snapshots.findCovering(purgeBoundary.index, contains)
  }

  /** `op` has not been validated yet. */
  #minBytesOf(op: PaxosOp<T, S>): number {
    if (op?.kind === 'appendEntry') return this.#entryCodec.minBytesOf([op.entry], (entry) => entry)
    const hasEntries = op?.kind === 'appendEntries' || op?.kind === 'appendOnPrefix'
    return hasEntries ? this.#entryCodec.minBytesOf(op.entries, (entry) => entry) : 0
  }

  #translate(op: PaxosOp<T, S>, packer: EntryPacker): PackedOp[] {
    switch (op?.kind) {
      case 'appendEntry':
        return [
          { kind: 'append', entries: this.#pack([op.entry], packer) },
          ...this.#entryCodec.recordingOps(),
        ]
      case 'appendEntries':
        return [{ kind: 'append', entries: this.#pack(op.entries, packer) }, ...this.#recordEntryCodec(op)]
      case 'appendOnPrefix':
        checkIndex('from', op.from)
        return [
          { kind: 'replaceSuffix', from: op.from, entries: this.#pack(op.entries, packer) },
          ...this.#recordEntryCodec(op),
        ]
      case 'setPromise':
        return [writeReserved(paxosMetaKeys.promise, encodeBallot(op.ballot))]
      case 'setAcceptedRound':
        return [writeReserved(paxosMetaKeys.acceptedRound, encodeBallot(op.ballot))]
      case 'setStopsign':
        return [
          writeReserved(
            paxosMetaKeys.stopsign,
            op.stopsign === undefined ? undefined : encodeStopSign(op.stopsign),
          ),
        ]
      case 'setDecidedIdx':
        return [writeReserved(paxosMetaKeys.decidedIdx, encodeIndex(op.index))]
      case 'setCompactedIdx':
        checkIndex('index', op.index)
        return [{ kind: 'setCompactedIndex', index: op.index }]
      case 'trim':
        checkIndex('upTo', op.upTo)
        return [{ kind: 'trim', upTo: op.upTo }]
      case 'setSnapshot':
        if (op.snapshot === undefined) return [writeReserved(paxosMetaKeys.snapshot, undefined)]
        return [
          writeReserved(paxosMetaKeys.snapshot, this.#encodeSnapshot(op.snapshot)),
          ...this.#snapshotCodec.recordingOps(),
        ]
      default:
        throw new InvalidArgumentError(
          'ops',
          `Invalid operation kind ${formatValue((op as { kind?: unknown } | undefined)?.kind ?? op)}: expected one of ${Object.keys(paxosOperationNames).join(', ')}`,
        )
    }
  }

  #recordEntryCodec({ entries }: { readonly entries: readonly T[] }): PackedOp[] {
    return entries.length === 0 ? [] : this.#entryCodec.recordingOps()
  }

  #pack(entries: readonly T[], packer: EntryPacker): PackedEntries {
    if (!Array.isArray(entries)) {
      throw new InvalidArgumentError('entries', `Invalid entries ${formatValue(entries)}: expected an array`)
    }
    for (let position = 0; position < entries.length; position++)
      packer.add(this.#entryCodec.encode(entries[position] as T, nameOfEntry, position))
    return packer.finish()
  }

  #encodeSnapshot(snapshot: S): Uint8Array {
    return copyBytes(
      'snapshot',
      this.#snapshotCodec.encode(snapshot, () => 'snapshot'),
    )
  }

  decodeEntry(index: number, bytes: Uint8Array): T {
    let entry: T
    try {
      entry = this.#entryCodec.decode(bytes)
    } catch (cause) {
      throw this.engineLog.reportCodecFailure({ index }, `entry ${index} (${bytes.length} bytes)`, cause)
    }
    return checkSynchronous('entryCodec.decode', entry)
  }

  decodeSnapshot(bytes: Uint8Array): S {
    const actualBytes = bytes.length
    try {
      const snapshot = this.#snapshotCodec.decode(bytes)
      // `getSnapshot` returns `undefined` if no snapshot is stored, so the engine would take this for none.
      if (snapshot === undefined) throw new TypeError('it returned undefined')
      return snapshot
    } catch (cause) {
      throw this.engineLog.reportCodecFailure({ actualBytes }, `the snapshot (${actualBytes} bytes)`, cause)
    }
  }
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

const nameOfEntry = (position: number): string => `entries[${position}]`
