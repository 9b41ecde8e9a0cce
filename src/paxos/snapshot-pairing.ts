/**
 * Pairs a snapshot with its index when an engine stores them in separate calls.
 *
 * A snapshot is opaque, so only its index shows whether it is older than the stored one, which stands for entries
 * that are gone. A snapshot that arrives before its index is therefore held in memory:
 *
 *     snapshot, index         held, and written together with the index
 *     snapshot, trim, index   held, and written together with the trim, which gives up the entries
 *     snapshot, lower index   held, and dropped when the index is refused
 *     index, snapshot         written at once, because the compaction has moved since the last snapshot
 */
import { InvalidArgumentError } from '../base/index.ts'
import type { LogOp, LogStore } from '../log/index.ts'
import type { StoredPaxos } from './check-operations.ts'
import type { PaxosOp } from './operations.ts'

type Ops = readonly PaxosOp<unknown, unknown>[]

export interface PairedWrite {
  readonly logOps: LogOp[]
  /** Call it once the log has accepted the write. */
  accepted(): void
}

export class SnapshotPairing {
  readonly #log: LogStore
  /** The snapshot that awaits its index. Empty if it is stored already, because it replaced nothing of value. */
  #held: LogOp[] | undefined
  /** The position of the compaction to which the last snapshot belongs. */
  #pairedAt: number

  constructor(log: LogStore) {
    this.#log = log
    this.#pairedAt = this.#position
  }

  /**
   * Returns what to write for `ops`, which keep all other invariants.
   *
   * @param translated The log operations of each of `ops`.
   * @throws {InvalidArgumentError} If they clear a needed snapshot, or replace it with one that cannot be newer.
   */
  pair(stored: StoredPaxos, ops: Ops, translated: readonly LogOp[][]): PairedWrite {
    const snapshot = ops.findLast((op) => op.kind === 'setSnapshot')
    const hasIndex = ops.some(
      (op) =>
        op.kind === 'setCompactedIdx' ||
        (op.kind === 'trim' && op.upTo > this.#log.firstIndex && op.upTo >= stored.compactedIdx),
    )
    if (snapshot === undefined) {
      if (hasIndex && this.#held !== undefined) return this.#write([this.#held, ...translated], undefined)
      return { logOps: translated.flat(), accepted: () => undefined }
    }
    const position = this.#position
    const isNeeded = (position > 0 || hasIndex) && stored.hasSnapshot()
    if (snapshot.snapshot === undefined && isNeeded) throw refusal('clear', stored.log, position)
    if (hasIndex || position > this.#pairedAt) return this.#write(translated, undefined)
    const canBeNewer = snapshot.snapshot !== undefined && stored.decidedIdx > position
    if (!isNeeded) return this.#write(translated, canBeNewer ? [] : undefined)
    if (!canBeNewer) throw refusal('replace', stored.log, position)
    const others = translated.filter((_, at) => ops[at]?.kind !== 'setSnapshot')
    return this.#write(others, translated[ops.lastIndexOf(snapshot)])
  }

  /** Drops the held snapshot if the refused write `ops` had its index. */
  refused(ops: Ops): void {
    if (ops.some((op) => op?.kind === 'setCompactedIdx')) this.#held = undefined
  }

  /** The index below which entries are compacted or trimmed. */
  get #position(): number {
    return Math.max(this.#log.compactedIndex, this.#log.firstIndex)
  }

  #write(translated: readonly LogOp[][], held: LogOp[] | undefined): PairedWrite {
    return {
      logOps: translated.flat(),
      accepted: () => {
        this.#held = held
        this.#pairedAt = this.#position
      },
    }
  }
}

function refusal(action: 'clear' | 'replace', log: string, position: number): InvalidArgumentError {
  return new InvalidArgumentError(
    'snapshot',
    `Cannot ${action} the snapshot of log "${log}": it stands for the entries before index ${position}. ` +
      'Store a newer snapshot and its compacted index in one writeAtomically() call',
  )
}
