/**
 * Deletes garbage: the entries that a log has trimmed or truncated, and all that a removed log has left.
 *
 * LMDB deletes one key at a time, and slows down for a long time after one transaction has freed many pages. So a
 * trim or a truncation only moves the bounds, and a removal only changes the catalog:
 *
 *                   first            end         staleEnd
 *         trimmed     |     live      |   stale     |
 *
 * Each later transaction deletes a share of the garbage. The share may come from any log, because the log
 * that produced the garbage may be idle or closed. It is twice as large as what the transaction adds, so
 * garbage is deleted faster than it can accumulate.
 *
 * A collection is planned on the committed state, and is written before anything else in its transaction. What it
 * deletes is therefore garbage according to the durable bounds, whatever the transaction goes on to do.
 */
import { CorruptionError, FormatVersionError } from '../../base/index.ts'
import type { Catalog } from './catalog.ts'
import type { LmdbDatabase, LmdbKeyRange } from './database.ts'
import { toCorruptionError } from './lmdb-errors.ts'
import { entryKeyRange, keysOfEntries, metaKeyRange, putBounds, readBounds } from './log-records.ts'
import { maxBorrowedDatabases } from './native.ts'
import { bytesPerRange, bytesToFree, type SpaceEstimate } from './preallocator.ts'

// A weight measures both the space of some keys and the time to write or delete them, in bytes.
const weightPerKey = 256
/** Charged for each log in a collection, because it copies a path through that log's tree. */
const weightPerLog = 16 * 1024
/** The share of a transaction that adds nothing. */
const baseShareWeight = 8 * 1024
/** Smaller shares are saved up, because opening a log and copying its path would cost more than the deletions. */
const minShareWeight = 128 * 1024
/**
 * The most that one step deletes. LMDB stores the list of freed pages as one value, and this limit keeps that
 * list within one page. A longer list would need adjacent free pages.
 */
const stepWeight = 1024 * 1024

/** The space for a step, which may use the reserve, because it frees more than it takes. */
export const stepEstimate: SpaceEstimate = {
  bytes: 2 * bytesPerRange + bytesToFree(stepWeight),
  contiguousBytes: 0,
  priority: 'collection',
}

/** A writable handle to the database of a log. */
export interface Loan {
  readonly database: LmdbDatabase
  /** Whether the handle was opened for this loan, because the log is closed. It must then be closed again. */
  readonly isTemporary: boolean
}

/** The deletions in one log. */
interface Deletion extends Loan {
  readonly name: string
  /** Whether it leaves garbage in the log. */
  readonly hasGarbage: boolean
  readonly weight: number
  readonly bytes: number
  write(): void
}

/** The deletions of one transaction. */
export interface Collection {
  /** An estimate of the file space that they need. */
  readonly bytes: number
  write(): void
  /** Call it once the transaction has ended, or if it will not start. */
  release(): void
}

export class Collector {
  readonly #directory: string
  readonly #catalog: Catalog
  readonly #borrow: (name: string) => Loan | undefined
  /** The logs that may have garbage, in the order in which they will be served. */
  readonly #queue: Set<string>
  /** The weight of the next share. */
  #shareWeight = 0

  constructor(directory: string, catalog: Catalog, borrow: (name: string) => Loan | undefined) {
    this.#directory = directory
    this.#catalog = catalog
    this.#borrow = borrow
    this.#queue = new Set(catalog.names((record) => record.hasGarbage))
  }

  /** Whether any log may have garbage. */
  get hasWork(): boolean {
    return this.#queue.size > 0
  }

  has(name: string): boolean {
    return this.#queue.has(name)
  }

  /** Notes that the log `name` may have garbage. */
  enqueue(name: string): void {
    this.#queue.add(name)
  }

  /** Notes that keys with `bytes` of values are added, which enlarges the next share. */
  charge(keys: number, bytes: number): void {
    if (this.hasWork) this.#shareWeight += 2 * (keys * weightPerKey + bytes)
  }

  /** Adds the base share of one transaction, and returns whether that transaction should call {@link planShare}. */
  startTransaction(): boolean {
    if (this.hasWork) this.#shareWeight += baseShareWeight
    return this.#shareWeight >= minShareWeight
  }

  /** Plans the share of the next transaction. Returns `undefined` if there is no garbage. */
  planShare(): Collection | undefined {
    const weight = this.#shareWeight
    this.#shareWeight = 0
    return this.#plan(weight, Number.POSITIVE_INFINITY)
  }

  /** Plans a transaction that only deletes, and that fits {@link stepEstimate}. */
  planStep(): Collection | undefined {
    this.#shareWeight = 0
    return this.#plan(stepWeight, 1)
  }

  /**
   * Plans a step in the removed log `name`. The last one drops its database.
   * @throws {CorruptionError} If the database is damaged or outdated.
   */
  planStepIn(name: string): Collection | undefined {
    const deletion = this.#planDeletion(name, stepWeight)
    return deletion && combine([deletion])
  }

  #plan(maxWeight: number, maxLogs: number): Collection | undefined {
    const deletions: Deletion[] = []
    let [weight, temporaries] = [0, 0]
    try {
      for (const name of this.#queue) {
        const deletion = this.#tryPlanDeletion(name, maxWeight - weight)
        if (deletion === undefined) {
          this.#queue.delete(name)
          continue
        }
        deletions.push(deletion)
        weight += deletion.weight + weightPerLog
        temporaries += Number(deletion.isTemporary)
        if (weight >= maxWeight || deletions.length === maxLogs || temporaries === maxBorrowedDatabases) break
      }
    } catch (error) {
      combine(deletions).release()
      throw error
    }
    // A log that trims in every commit always has new garbage, and would otherwise stay at the front forever. It stays
    // in the queue, because this collection may not be committed.
    for (const { name, hasGarbage } of deletions) {
      if (hasGarbage) continue
      this.#queue.delete(name)
      this.#queue.add(name)
    }
    return deletions.length > 0 ? combine(deletions) : undefined
  }

  /** Skips a damaged log, so that it does not fail the writes of the others. Opening or verifying it reports the damage. */
  #tryPlanDeletion(name: string, maxWeight: number): Deletion | undefined {
    try {
      return this.#planDeletion(name, maxWeight)
    } catch (error) {
      if (error instanceof CorruptionError || error instanceof FormatVersionError) return undefined
      throw error
    }
  }

  #planDeletion(name: string, maxWeight: number): Deletion | undefined {
    const log = `${this.#directory}#${name}`
    let loan: Loan | undefined
    let deletion: Deletion | undefined
    try {
      const kind = this.#catalog.get(name)?.kind
      if (kind !== 'log' && kind !== 'removed log') return undefined
      loan = this.#borrow(name)
      if (loan === undefined) throw new CorruptionError({ log }, 'its database is missing')
      deletion = this.#findGarbage(name, log, loan, maxWeight)
      return deletion
    } catch (error) {
      throw toCorruptionError(log, error)
    } finally {
      if (deletion === undefined && loan?.isTemporary) loan.database.close()
    }
  }

  #findGarbage(name: string, log: string, loan: Loan, maxWeight: number): Deletion | undefined {
    const [catalog, { database }] = [this.#catalog, loan]
    const record = catalog.get(name)
    // A damaged page number can lead to an outdated tree of the log, whose pages may belong to other logs by
    // now. Deleting from it would free them again. `readBounds` throws for such a tree.
    const bounds = readBounds(database, log, record?.commitSequence)
    const isRemoved = record?.kind === 'removed log'
    // A removed log keeps its bounds record until its database is dropped, because `readBounds` above needs
    // that record to detect an outdated tree.
    const ranges: LmdbKeyRange[] = isRemoved
      ? [{ from: metaKeyRange.from, to: entryKeyRange.to }]
      : [keysOfEntries(0, bounds.first), keysOfEntries(bounds.end, bounds.staleEnd)]
    const keys: Uint8Array[] = []
    let [weight, bytes, hasGarbage] = [0, 0, false]
    for (const range of ranges) {
      const keysBefore = keys.length
      const stoppedAt = database.peekEach(range, (key, value) => {
        if (value === undefined) throw new CorruptionError({ log }, 'its keys are out of order')
        if (weight >= maxWeight) return false
        keys.push(new Uint8Array(key))
        weight += weightPerKey + value.length
        return true
      })
      hasGarbage ||= stoppedAt !== undefined
      if (keys.length > keysBefore || isRemoved) bytes += bytesPerRange
    }
    if (keys.length === 0 && !isRemoved) return undefined
    const write = (): void => {
      if (isRemoved && !hasGarbage) {
        database.drop()
        catalog.delete(name)
        return
      }
      for (const key of keys) database.remove(key)
      // With a new sequence number, the previous tree is recognized as outdated.
      const commitSequence = catalog.nextCommitSequence()
      putBounds(database, { ...bounds, integrity: { ...bounds.integrity, commitSequence } })
      catalog.set(name, { kind: isRemoved ? 'removed log' : 'log', hasGarbage, commitSequence })
    }
    return { ...loan, name, hasGarbage, weight, bytes: bytes + bytesToFree(weight), write }
  }
}

function combine(deletions: readonly Deletion[]): Collection {
  return {
    bytes: deletions.reduce((sum, { bytes }) => sum + bytes, 0),
    write() {
      for (const deletion of deletions) deletion.write()
    },
    release() {
      for (const { database, isTemporary } of deletions) if (isTemporary) database.close()
    },
  }
}
