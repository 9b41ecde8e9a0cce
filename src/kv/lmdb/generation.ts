/** One generation: an LMDB environment that holds one whole state. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import { failIfAsked, TimeSlice } from '../../base/index.ts'
import { encodeFrame } from '../../codec/index.ts'
import { type LmdbDatabase, LmdbEnvironment, type LmdbPin, type LmdbWrite } from '../../lmdb/index.ts'
import type { PinnedState, StateStep } from '../backend.ts'
import { Counting } from '../core/counting.ts'
import { leaseKey } from '../core/lease-key.ts'
import { encodeMembership } from '../core/membership-codec.ts'
import { bytesOfPacked, packRow } from '../core/packed-row.ts'
import {
  bytesOfText,
  noCounts,
  type Row,
  type StateFormat,
  type StateHead,
  type StoredCounts,
} from '../core/values.ts'
import { generationName } from './current-file.ts'
import { LmdbPinnedState } from './lmdb-pinned-state.ts'
import { databaseNames, encodeApplied, encodeFormat, metaKeys, noValue } from './records.ts'
import { LmdbTables } from './tables.ts'

export interface GenerationPlace {
  /** Of the state machine. */
  readonly name: string
  readonly directory: string
  readonly failpoints: FailpointRegistry | undefined
  readonly allowUnlocked: boolean
}

export class LmdbGeneration {
  readonly number: number
  readonly tables: LmdbTables
  readonly environment: LmdbEnvironment
  readonly #place: GenerationPlace
  readonly #pins = new Set<PinnedState>()
  #head: StateHead
  #counts: StoredCounts

  /** Opens generation `number` as it is. @throws {CorruptionError} @throws {FormatVersionError} */
  static open(place: GenerationPlace, number: number): LmdbGeneration {
    return LmdbGeneration.#in(place, number, { create: false })
  }

  /** Makes a new, empty one; nothing of it is in use. Durable when it returns. */
  static create(
    place: GenerationPlace,
    number: number,
    format: StateFormat,
    head: StateHead,
  ): LmdbGeneration {
    return LmdbGeneration.#in(place, number, { create: true, format, head })
  }

  static #in(place: GenerationPlace, number: number, how: Opening): LmdbGeneration {
    const directory = join(place.directory, generationName(number))
    const { allowUnlocked } = place
    const environment = LmdbEnvironment.open(directory, { create: how.create, allowUnlocked })
    try {
      return new LmdbGeneration(place, number, environment, how)
    } catch (error) {
      environment.close()
      throw error
    }
  }

  private constructor(place: GenerationPlace, number: number, environment: LmdbEnvironment, how: Opening) {
    this.number = number
    this.environment = environment
    this.#place = place
    const databases = databaseNames.flatMap(
      (name) => environment.openDatabase(name, { create: how.create }) ?? [],
    )
    this.tables = new LmdbTables(place.name, databases)
    if (how.create) {
      this.#head = how.head
      this.#counts = noCounts
      this.#transact('create', () => {
        this.#putMeta(metaKeys.format, encodeFormat(how.format))
        this.#putHead(how.head, noCounts)
      })
      return
    }
    const { head, counts } = this.tables.head()
    this.#head = head
    this.#counts = counts
  }

  get head(): StateHead {
    return this.#head
  }

  get counts(): StoredCounts {
    return this.#counts
  }

  /** All of it in one transaction, which holds up nobody. Durable when it resolves, and not seen before. */
  async write({ head, counts, rows }: StateStep): Promise<void> {
    const { meta } = this.tables
    const writes = await this.#writesOf(rows)
    if (head.membership !== undefined && head.membership !== this.#head.membership) {
      writes.push(framed(meta, metaKeys.membership, encodeMembership(head.membership)))
    }
    writes.push(framed(meta, metaKeys.applied, encodeApplied(head.applied, counts)))
    const transaction = { log: this.#place.name, operation: 'apply' }
    failIfAsked(this.#place.failpoints, 'state.lmdb.commit.before', transaction)
    await this.environment.transactLater(transaction, writes)
    this.#head = head
    this.#counts = counts
  }

  /** Adds rows above all that are there, in one transaction. */
  append(rows: readonly Row[]): void {
    const counts = new Counting(this.#counts)
    this.#transact('build', () => {
      for (const row of rows) {
        const isAbove = this.tables.rows.append(row.key, encodeFrame(row.key, bytesOfPacked(packRow(row))))
        assert(isAbove, 'rows are appended in the order of their keys')
        if (row.expireAt !== undefined)
          this.tables.leases.put(leaseKey({ expireAt: row.expireAt, key: row.key }), noValue)
        counts.add(row)
      }
      this.#putHead(this.#head, counts)
    })
    this.#counts = counts.now
  }

  /** Says what the rows are the state of. */
  setHead(head: StateHead): void {
    this.#transact('build', () => {
      if (head.membership !== undefined) this.#putMeta(metaKeys.membership, encodeMembership(head.membership))
      this.#putHead(head, this.#counts)
    })
    this.#head = head
  }

  pin(): PinnedState {
    return this.#pinned().state
  }

  /** The data file as it is now, in pieces that can be read for as long as `state` is not released. */
  takeImage(): { readonly state: LmdbPinnedState; readonly pieces: AsyncIterable<Uint8Array> } {
    const { state, pin } = this.#pinned()
    return { state, pieces: this.environment.image(pin) }
  }

  #pinned(): { readonly state: LmdbPinnedState; readonly pin: LmdbPin } {
    const pin = this.environment.pin(databaseNames)
    const state = new LmdbPinnedState(
      this.#place.name,
      new LmdbTables(this.#place.name, pin.databases),
      () => {
        this.#pins.delete(state)
        pin.release()
      },
    )
    this.#pins.add(state)
    return { state, pin }
  }

  /** Gives the environment up when its pins have ended. */
  close(): Promise<void> {
    this.environment.close()
    return this.environment.closed
  }

  /** Gives it up at once: pins show nothing any more. */
  abandon(): void {
    for (const pin of this.#pins) pin.release()
    this.environment.close()
  }

  /** Removes its files: it must be closed. */
  remove(): Promise<void> {
    return rm(join(this.#place.directory, generationName(this.number)), { recursive: true, force: true })
  }

  #transact(operation: string, work: () => void): void {
    this.environment.transact({ log: this.#place.name, operation }, work)
  }

  async #writesOf(waiting: StateStep['rows']): Promise<LmdbWrite[]> {
    const { rows, leases } = this.tables
    const writes: LmdbWrite[] = []
    const slice = new TimeSlice()
    for (const [text, { storedExpiry, expireAt, row }] of waiting) {
      const key = bytesOfText(text)
      if (storedExpiry !== expireAt) {
        if (storedExpiry !== undefined)
          writes.push({ database: leases, key: leaseKey({ expireAt: storedExpiry, key }), value: undefined })
        if (expireAt !== undefined)
          writes.push({ database: leases, key: leaseKey({ expireAt, key }), value: noValue })
      }
      writes.push(
        row === undefined ? { database: rows, key, value: undefined } : framed(rows, key, bytesOfPacked(row)),
      )
      if (slice.isOver) await slice.next()
    }
    return writes
  }

  #putHead({ applied }: StateHead, counts: StoredCounts): void {
    this.#putMeta(metaKeys.applied, encodeApplied(applied, counts))
  }

  #putMeta(key: Uint8Array, record: Uint8Array): void {
    this.tables.meta.put(key, encodeFrame(key, record))
  }
}

function framed(database: LmdbDatabase, key: Uint8Array, record: Uint8Array): LmdbWrite {
  return { database, key, value: encodeFrame(key, record) }
}

type Opening =
  | { readonly create: false }
  | { readonly create: true; readonly format: StateFormat; readonly head: StateHead }
