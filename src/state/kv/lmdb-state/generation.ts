/** A generation is an LMDB environment that holds one complete state. */

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import { encodeFrame } from '../../../base/codec/index.ts'
import { Path } from '../../../base/files/index.ts'
import {
  type BackgroundReporter,
  CorruptionError,
  hitNeverInDoubt,
  holdAtSite,
  LogNotFoundError,
  TimeSlice,
} from '../../../base/index.ts'
import {
  bytesToInsert,
  bytesToWrite,
  type LmdbDatabase,
  LmdbEnvironment,
  type LmdbWrite,
  toCorruptionError,
} from '../../../storage/lmdb/index.ts'
import type { FlushBatch, PinnedState } from '../backend.ts'
import { encodeExpiryKey } from '../commands/expiry-key.ts'
import { packedRowToBytes, packRow } from '../commands/packed-row.ts'
import { RowCounter } from '../commands/row-counter.ts'
import {
  type AppliedState,
  emptyCounts,
  initialAppliedState,
  type Row,
  type StoredCounts,
  stringToKey,
} from '../commands/values.ts'
import { generationName, removeGeneration } from './current-file.ts'
import { LmdbPinnedState } from './lmdb-pinned-state.ts'
import { encodeAppliedRecord, encodeFormat, noValue, stateDatabaseNames, stateMetaKeys } from './records.ts'
import { LmdbTables } from './tables.ts'

export interface GenerationContext {
  /** Name of the state machine. */
  readonly name: string
  readonly directory: string
  readonly failpoints: FailpointRegistry | undefined
  readonly allowUnlocked: boolean
  readonly report: BackgroundReporter
}

export class LmdbGeneration {
  readonly number: number
  readonly tables: LmdbTables
  readonly environment: LmdbEnvironment
  readonly #context: GenerationContext
  readonly #pins = new Set<PinnedState>()
  #applied: AppliedState
  #counts: StoredCounts = emptyCounts

  /**
   * Opens an existing generation.
   *
   * @throws {CorruptionError} If the generation is missing, or its data file or metadata is corrupt.
   * @throws {FormatVersionError} If the format version is unsupported.
   */
  static open(context: GenerationContext, number: number): LmdbGeneration {
    try {
      return LmdbGeneration.#openEnvironment(context, number, { create: false })
    } catch (cause) {
      if (!(cause instanceof LogNotFoundError)) throw toCorruptionError(context.name, cause)
      const file = generationName(number)
      throw new CorruptionError({ log: context.name, file }, `the data of ${file} is missing`, { cause })
    }
  }

  /** Creates an empty, inactive generation. It is durable on return. */
  static create(context: GenerationContext, number: number, storeId: string): LmdbGeneration {
    return LmdbGeneration.#openEnvironment(context, number, { create: true, storeId })
  }

  static #openEnvironment(context: GenerationContext, number: number, options: OpenOptions): LmdbGeneration {
    const directory = join(context.directory, generationName(number))
    const { allowUnlocked, report } = context
    const environment = LmdbEnvironment.open(
      directory,
      { create: options.create, allowUnlocked },
      { kind: 'state machine', report },
    )
    try {
      return new LmdbGeneration(context, number, environment, options)
    } catch (error) {
      environment.close()
      throw error
    }
  }

  private constructor(
    context: GenerationContext,
    number: number,
    environment: LmdbEnvironment,
    options: OpenOptions,
  ) {
    this.number = number
    this.environment = environment
    this.#context = context
    const databases = stateDatabaseNames.flatMap(
      (name) => environment.openDatabase(name, { create: options.create }) ?? [],
    )
    this.tables = new LmdbTables(context.name, databases)
    if (options.create) this.label(options.storeId, initialAppliedState)
    // Check the format version before any other record is decoded.
    this.tables.storeId()
    const { applied, counts } = this.tables.applied()
    this.#applied = applied
    this.#counts = counts
  }

  get applied(): AppliedState {
    return this.#applied
  }

  get counts(): StoredCounts {
    return this.#counts
  }

  /** Commits the changes in one background transaction. They are durable and visible when it resolves. */
  async write({ applied, counts, rows }: FlushBatch, closing: AbortSignal | undefined): Promise<void> {
    const { meta } = this.tables
    const writes = await this.#encodeWrites(rows)
    // Deletions may use the reserve, because they are the way out of a full disk.
    const priority = writes.some(({ value }) => value !== undefined) ? 'normal' : 'essential'
    writes.push(framedWrite(meta, stateMetaKeys.applied, encodeAppliedRecord(applied, counts)))
    const transaction = { log: this.#context.name, operation: 'apply' }
    const { failpoints } = this.#context
    hitNeverInDoubt(failpoints, 'state.lmdb.commit.before', transaction)
    try {
      await this.environment.write({ ...transaction, priority }, writes, (step) =>
        holdAtSite(failpoints, `state.lmdb.commit.${step}`, closing),
      )
    } catch (error) {
      throw toCorruptionError(this.#context.name, error)
    }
    this.#applied = applied
    this.#counts = counts
  }

  /** Appends rows in one transaction. They must sort after all existing rows. */
  append(rows: readonly Row[]): void {
    const counts = new RowCounter(this.#counts)
    let bytes = 0
    for (const { key, value, expireAt } of rows)
      bytes +=
        bytesToInsert(key.length + value.length) + (expireAt === undefined ? 0 : bytesToWrite(key.length))
    this.#build(bytes, () => {
      for (const row of rows) {
        const isAppended = this.tables.rows.insert(
          row.key,
          encodeFrame(row.key, packedRowToBytes(packRow(row))),
        )
        assert(isAppended, 'rows must be appended in ascending key order')
        if (row.expireAt !== undefined) {
          const key = encodeExpiryKey({ expireAt: row.expireAt, key: row.key })
          this.tables.expiryIndex.put(key, encodeFrame(key, noValue))
        }
        counts.add(row)
      }
      this.#putApplied(this.#applied, counts)
    })
    this.#counts = counts.counts
  }

  /** Durably stores the owner of the rows and their position. */
  label(storeId: string, applied: AppliedState): void {
    this.#build(0, () => {
      this.#putMeta(stateMetaKeys.format, encodeFormat(storeId))
      this.#putApplied(applied, this.#counts)
    })
    this.#applied = applied
  }

  pin(): PinnedState {
    const pin = this.environment.pin(stateDatabaseNames)
    try {
      const state = new LmdbPinnedState(
        this.#context.name,
        new LmdbTables(this.#context.name, pin.databases),
        () => {
          this.#pins.delete(state)
          pin.release()
        },
      )
      this.#pins.add(state)
      return state
    } catch (error) {
      pin.release()
      throw error
    }
  }

  /** Closes the environment. Resolves once all pins have been released. */
  close(): Promise<void> {
    this.environment.close()
    return this.environment.closed
  }

  /** Invalidates all pins and closes the environment without waiting. */
  abort(): void {
    for (const pin of this.#pins) pin.release()
    this.environment.close()
  }

  /** Removes the generation's files. The generation must be closed. */
  async remove(isAborted: () => boolean): Promise<void> {
    // After an abort, the name may belong to the directory's next owner, whose recovery removes leftovers.
    if (isAborted()) return
    const directory = new Path(this.environment.directory)
    // Unlinking a large file would block the event loop.
    await rm(directory.join('data.mdb').absolute, { force: true })
    if (!isAborted()) removeGeneration(directory)
  }

  /** Commits `work`, which writes the metadata and rows with an estimated size of `rowBytes`. */
  #build(rowBytes: number, work: () => void): void {
    const estimate = () => ({ bytes: rowBytes + bytesToWrite(0) })
    this.environment.writeSync({ log: this.#context.name, operation: 'build', estimate }, work)
  }

  async #encodeWrites(pending: FlushBatch['rows']): Promise<LmdbWrite[]> {
    const { rows, expiryIndex } = this.tables
    const writes: LmdbWrite[] = []
    const slice = new TimeSlice()
    for (const [text, { storedExpiry, expireAt, row }] of pending) {
      const key = stringToKey(text)
      if (storedExpiry !== expireAt) {
        if (storedExpiry !== undefined)
          writes.push({
            database: expiryIndex,
            key: encodeExpiryKey({ expireAt: storedExpiry, key }),
            value: undefined,
          })
        if (expireAt !== undefined)
          writes.push(framedWrite(expiryIndex, encodeExpiryKey({ expireAt, key }), noValue))
      }
      writes.push(
        row === undefined
          ? { database: rows, key, value: undefined }
          : framedWrite(rows, key, packedRowToBytes(row)),
      )
      if (slice.isOver) await slice.next()
    }
    return writes
  }

  #putApplied(applied: AppliedState, counts: StoredCounts): void {
    this.#putMeta(stateMetaKeys.applied, encodeAppliedRecord(applied, counts))
  }

  #putMeta(key: Uint8Array, record: Uint8Array): void {
    this.tables.meta.put(key, encodeFrame(key, record))
  }
}

function framedWrite(database: LmdbDatabase, key: Uint8Array, record: Uint8Array): LmdbWrite {
  return { database, key, value: encodeFrame(key, record) }
}

type OpenOptions = { readonly create: false } | { readonly create: true; readonly storeId: string }
