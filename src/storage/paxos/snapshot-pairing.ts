/**
 * Keeps an older snapshot from replacing the stored one when an engine sets a snapshot and its index in separate
 * calls. A snapshot is opaque, so only its index can reveal its age. One that precedes its index is therefore
 * deferred here instead of in the log, where it could not be taken back:
 *
 *     snapshot, index         written with the index
 *     snapshot, lower index   dropped when the index is refused
 *     snapshot, other write   written with that write or a flush, like any deferred one
 *     index, snapshot         written at once, because its index has been accepted
 *
 * The calls of a correct engine are never refused, so none of its snapshots is dropped.
 */
import { InvalidArgumentError } from '../../base/index.ts'
import type { LogOp, LogStore } from '../log/index.ts'
import type { StoredPaxos } from './check-operations.ts'
import type { PaxosOp } from './operations.ts'

type Ops = readonly PaxosOp<unknown, unknown>[]

/**
 * Which half of a compaction has arrived without the other. It is `unsure` after an index that followed a snapshot
 * or moved nothing, because that index could end one compaction or start the next.
 */
type State = 'complete' | 'snapshot' | 'index' | 'unsure'

export interface PairedWrite {
  readonly logOps: LogOp[]
  /** Call it once the log has accepted the write. */
  accepted(): void
}

export class SnapshotPairing {
  readonly #log: LogStore
  #held: readonly LogOp[] = []
  #state: State = 'complete'

  constructor(log: LogStore) {
    this.#log = log
    if (log.firstIndex !== log.compactedIndex) this.#state = 'index'
  }

  /** The operations that store a snapshot which is not in the log yet. */
  get held(): readonly LogOp[] {
    return this.#held
  }

  /**
   * Returns what to write for `ops`, which keep all other invariants.
   *
   * @param translated The log operations of each of `ops`.
   * @throws {InvalidArgumentError} If they clear a needed snapshot, or replace it with one that cannot be newer.
   */
  pair(stored: StoredPaxos, ops: Ops, translated: readonly LogOp[][]): PairedWrite {
    const { firstIndex, compactedIndex } = this.#log
    const position = Math.max(firstIndex, compactedIndex)
    const snapshot = ops.findLast((op) => op.kind === 'setSnapshot')
    const hasIndex = ops.some(({ kind }) => kind === 'setCompactedIdx')
    const advances = ops.some(
      (op) =>
        (op.kind === 'trim' && op.upTo > position) || (op.kind === 'setCompactedIdx' && op.index > position),
    )
    const logOps = translated.flat()
    if (snapshot === undefined) {
      // The trim of an older snapshot removes nothing, and may precede its index.
      if (ops.length === 1 && ops[0]?.kind === 'trim' && ops[0].upTo <= firstIndex)
        return this.#write(logOps, this.#state, this.#held)
      const opens = advances ? this.#state !== 'snapshot' : this.#state === 'index'
      const afterIndex = opens ? 'index' : 'unsure'
      return this.#write([...this.#held, ...logOps], advances || hasIndex ? afterIndex : this.#state)
    }
    const isNeeded = (position > 0 || advances || hasIndex) && stored.hasSnapshot()
    if (snapshot.snapshot === undefined && isNeeded) throw refusal('clear', stored.log, position)
    if (this.#state === 'index' || advances || hasIndex) return this.#write(logOps, 'complete')
    if (!isNeeded) return this.#write(logOps, 'snapshot')
    if (this.#state === 'complete' && stored.decidedIdx <= position)
      throw refusal('replace', stored.log, position)
    return ops.length === 1 ? this.#write([], 'snapshot', logOps) : this.#write(logOps, 'snapshot')
  }

  /** Drops the held snapshot if the refused write `ops` had a lower index, and says so in `error`. */
  refused(ops: Ops, error: InvalidArgumentError): void {
    const isLower = (op: Ops[number]) => op?.kind === 'setCompactedIdx' && op.index < this.#log.compactedIndex
    if (this.#held.length === 0 || !ops.some(isLower)) return
    this.#held = []
    this.#state = 'unsure'
    error.message += '. The snapshot of the previous call was discarded'
  }

  #write(logOps: LogOp[], state: State, held: readonly LogOp[] = []): PairedWrite {
    const accepted = (): void => {
      this.#held = held
      this.#state = state
    }
    return { logOps, accepted }
  }
}

function refusal(action: 'clear' | 'replace', log: string, position: number): InvalidArgumentError {
  return new InvalidArgumentError(
    'snapshot',
    `Cannot ${action} the snapshot of log "${log}": it stands for the entries before index ${position}. ` +
      'Store a newer snapshot and its compacted index in one writeAtomically() call',
  )
}
