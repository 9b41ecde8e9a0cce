/** A generation is an LMDB environment that holds one complete state. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import { hitFailpoint, holdAtSite, TimeSlice } from '../../base/index.ts'
import { encodeFrame } from '../../codec/index.ts'
import { type LmdbDatabase, LmdbEnvironment, type LmdbPin, type LmdbWrite } from '../../lmdb/index.ts'
import type { FlushBatch, PinnedState } from '../backend.ts'
import { encodeExpiryKey } from '../core/expiry-key.ts'
import { packedRowToBytes, packRow } from '../core/packed-row.ts'
import { RowCounter } from '../core/row-counter.ts'
import {
  type AppliedState,
  emptyCounts,
  initialAppliedState,
  type Row,
  type StoredCounts,
  stringToKey,
} from '../core/values.ts'
import { generationName } from './current-file.ts'
import { LmdbPinnedState } from './lmdb-pinned-state.ts'
import { encodeAppliedRecord, encodeFormat, noValue, stateDatabaseNames, stateMetaKeys } from './records.ts'
import { LmdbTables } from './tables.ts'

export interface GenerationContext {
  /** Name of the state machine. */
  readonly name: string
  readonly directory: string
  readonly failpoints: FailpointRegistry | undefined
  readonly allowUnlocked: boolean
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
   * @throws {CorruptionError} If the data file or its metadata is corrupt.
   * @throws {FormatVersionError} If the format version is unsupported.
   */
  static open(context: GenerationContext, number: number): LmdbGeneration {
    return LmdbGeneration.#openEnvironment(context, number, { create: false })
  }

  /** Creates an empty, inactive generation. It is durable on return. */
  static create(context: GenerationContext, number: number, storeId: string): LmdbGeneration {
    return LmdbGeneration.#openEnvironment(context, number, { create: true, storeId })
  }

  static #openEnvironment(context: GenerationContext, number: number, options: OpenOptions): LmdbGeneration {
    const directory = join(context.directory, generationName(number))
    const { allowUnlocked } = context
    const environment = LmdbEnvironment.open(directory, { create: options.create, allowUnlocked })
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
    writes.push(framedWrite(meta, stateMetaKeys.applied, encodeAppliedRecord(applied, counts)))
    const transaction = { log: this.#context.name, operation: 'apply' }
    const { failpoints } = this.#context
    hitFailpoint(failpoints, 'state.lmdb.commit.before', transaction)
    await this.environment.transactAsync(transaction, writes, (step) =>
      holdAtSite(failpoints, `state.lmdb.commit.${step}`, closing),
    )
    this.#applied = applied
    this.#counts = counts
  }

  /** Appends rows in one transaction. They must sort after all existing rows. */
  append(rows: readonly Row[]): void {
    const counts = new RowCounter(this.#counts)
    this.#transact('build', () => {
      for (const row of rows) {
        const isAppended = this.tables.rows.append(
          row.key,
          encodeFrame(row.key, packedRowToBytes(packRow(row))),
        )
        assert(isAppended, 'rows must be appended in ascending key order')
        if (row.expireAt !== undefined)
          this.tables.expiryIndex.put(encodeExpiryKey({ expireAt: row.expireAt, key: row.key }), noValue)
        counts.add(row)
      }
      this.#putApplied(this.#applied, counts)
    })
    this.#counts = counts.counts
  }

  /** Durably stores the owner of the rows and their position. */
  label(storeId: string, applied: AppliedState): void {
    this.#transact('build', () => {
      this.#putMeta(stateMetaKeys.format, encodeFormat(storeId))
      this.#putApplied(applied, this.#counts)
    })
    this.#applied = applied
  }

  pin(): PinnedState {
    return this.#createPin().state
  }

  /** Returns a point-in-time image of the data file. Its chunks can be read until `state` is released. */
  takeImage(): { readonly state: LmdbPinnedState; readonly chunks: AsyncIterable<Uint8Array> } {
    const { state, pin } = this.#createPin()
    return { state, chunks: this.environment.image(pin) }
  }

  #createPin(): { readonly state: LmdbPinnedState; readonly pin: LmdbPin } {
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
      return { state, pin }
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
  simulateCrash(): void {
    for (const pin of this.#pins) pin.release()
    this.environment.close()
  }

  /** Removes the generation's directory. The generation must be closed. */
  remove(): Promise<void> {
    return rm(join(this.#context.directory, generationName(this.number)), { recursive: true, force: true })
  }

  #transact(operation: string, work: () => void): void {
    this.environment.transact({ log: this.#context.name, operation }, work)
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
          writes.push({ database: expiryIndex, key: encodeExpiryKey({ expireAt, key }), value: noValue })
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
