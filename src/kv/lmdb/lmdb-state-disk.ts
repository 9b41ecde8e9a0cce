/**
 * Stores the state in LMDB. Each generation is a directory with an environment that holds a complete state,
 * and the CURRENT file names the active one. Every write is one durable transaction. To replace the state, a
 * new generation is built and made durable, and then CURRENT is replaced atomically.
 */

import { existsSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import {
  CorruptionError,
  checkDirectory,
  LogNotFoundError,
  lmdbStateSites,
  withOpenErrors,
} from '../../base/index.ts'
import { flushDirectorySync, makeDirectoryDurable, OwnerLock, Path } from '../../files/index.ts'
import type { BackendRecovery, FlushBatch, PinnedState, StateDisk } from '../backend.ts'
import {
  type ExpiryEntry,
  emptyMetadata,
  type Row,
  type StateFormat,
  type StateMetadata,
  type StoredCounts,
} from '../core/values.ts'
import { StateIdentityMismatchError } from '../errors.ts'
import { MarkerFile } from '../marker-file.ts'
import { discardPreparedCurrent, generationName, listGenerations, readCurrent } from './current-file.ts'
import { type GenerationContext, LmdbGeneration } from './generation.ts'
import { LmdbBuilder } from './lmdb-builder.ts'
import { LmdbImages } from './lmdb-images.ts'

interface LmdbStateContext extends GenerationContext {
  /** Whether to create the state if it does not exist. */
  readonly create: boolean
}

export class LmdbStateDisk implements StateDisk {
  readonly name: string
  readonly directory: string
  readonly native: LmdbImages
  readonly #context: LmdbStateContext
  #format: StateFormat | undefined
  #generation: LmdbGeneration | undefined
  #lock: OwnerLock | undefined
  #lastNumber = 0
  /** Removals of replaced generations that are still in progress. */
  readonly #removals = new Set<Promise<void>>()

  constructor(context: LmdbStateContext) {
    checkDirectory(context.directory)
    this.name = context.name
    this.directory = resolve(context.directory)
    this.#context = { ...context, directory: this.directory }
    context.failpoints?.declare(lmdbStateSites)
    this.native = new LmdbImages(this.#context, {
      current: () => this.#current(),
      builder: (generation) => this.#createBuilder(generation),
      nextNumber: () => ++this.#lastNumber,
    })
  }

  get format(): StateFormat {
    if (this.#format === undefined) throw new Error('the state is not open')
    return this.#format
  }

  get metadata(): StateMetadata {
    return this.#current().metadata
  }

  recover(format: StateFormat): BackendRecovery {
    return withOpenErrors(this.name, () => {
      this.#assertExists()
      makeDirectoryDurable(new Path(this.directory))
      this.#lock = OwnerLock.acquire(new Path(this.directory), this.#context)
      try {
        // The previous owner may have crashed between renaming CURRENT and flushing the directory. Make the
        // rename durable before removing the generation that it replaced.
        flushDirectorySync(new Path(this.directory))
        return this.#recover(format)
      } catch (error) {
        this.simulateCrash()
        throw error
      }
    })
  }

  row(key: Uint8Array): Row | undefined {
    return this.#current().tables.row(key)
  }

  borrowRow(key: Uint8Array): Row | undefined {
    return this.#current().tables.borrowRow(key)
  }

  rows(...[range, limit]: Parameters<StateDisk['rows']>): Row[] {
    return this.#current().tables.rowsIn(range, limit)
  }

  expiries(...[range, limit]: Parameters<StateDisk['expiries']>): ExpiryEntry[] {
    return this.#current().tables.expiriesIn(range, limit)
  }

  write(step: FlushBatch): Promise<void> {
    return this.#current().write(step)
  }

  counts(): StoredCounts {
    return this.#current().counts
  }

  pin(): PinnedState {
    return this.#current().pin()
  }

  build(): LmdbBuilder {
    return this.#createBuilder(
      LmdbGeneration.create(this.#context, ++this.#lastNumber, this.format, emptyMetadata),
    )
  }

  sizeBytes(): number {
    return this.#current().environment.stats().sizeBytes
  }

  async close(): Promise<void> {
    await this.#generation?.close()
    while (this.#removals.size > 0) await Promise.allSettled(this.#removals)
    this.#lock?.release()
  }

  simulateCrash(): void {
    this.#generation?.simulateCrash()
    this.#lock?.release()
  }

  #assertExists(): void {
    const { create, name, directory } = this.#context
    if (create || readCurrent(name, directory) !== undefined) return
    if (existsSync(directory) && listGenerations(directory).length > 0) return
    throw new LogNotFoundError(
      name,
      `State machine "${name}" not found in ${directory}. Check that the volume is mounted, or pass \`create: true\` on the first start`,
    )
  }

  #recover(format: StateFormat): BackendRecovery {
    const current = readCurrent(this.name, this.directory)
    const numbers = listGenerations(this.directory)
    const creating = new MarkerFile(new Path(this.directory), 'creating')
    // The marker file distinguishes an interrupted first start from a lost CURRENT file.
    if (current === undefined && !creating.isSet && numbers.length > 0)
      throw new CorruptionError({ log: this.name }, 'the CURRENT file is missing, but a generation exists')
    this.#lastNumber = Math.max(0, ...numbers)
    if (current !== undefined) this.#open(current, format)
    const removed = this.#removeOrphans(numbers.filter((number) => number !== current))
    if (current === undefined) {
      creating.set()
      this.#create(format)
    }
    if (creating.isSet) creating.clear()
    return { isNew: current === undefined, replayedEntries: 0, removed }
  }

  #open(number: number, format: StateFormat): void {
    const generation = LmdbGeneration.open(this.#context, number)
    this.#generation = generation
    const found = generation.tables.format()
    if (found.clusterId !== format.clusterId || found.isTtlEnabled !== format.isTtlEnabled) {
      const description = `cluster ${JSON.stringify(found.clusterId)} with TTLs ${found.isTtlEnabled ? 'enabled' : 'disabled'}`
      throw new StateIdentityMismatchError(
        this.name,
        `the state in ${this.directory} was created for ${description}`,
      )
    }
    this.#format = found
  }

  #create(format: StateFormat): void {
    this.#format = format
    this.build().publish()
  }

  /** Removes CURRENT.new and the given generations. Returns the names of the generations. */
  #removeOrphans(numbers: readonly number[]): string[] {
    discardPreparedCurrent(this.directory)
    const names = numbers.map(generationName)
    for (const name of names) rmSync(join(this.directory, name), { recursive: true, force: true })
    return names
  }

  #createBuilder(generation: LmdbGeneration): LmdbBuilder {
    return new LmdbBuilder(this.#context, generation, () => this.#activate(generation))
  }

  /** Activates `generation`. The previous one is removed once its last pin is released. */
  #activate(generation: LmdbGeneration): void {
    const old = this.#generation
    this.#generation = generation
    if (old === undefined) return
    const removal = this.#remove(old)
    this.#removals.add(removal)
    void removal.finally(() => this.#removals.delete(removal))
  }

  async #remove(old: LmdbGeneration): Promise<void> {
    await old.close()
    try {
      if (this.#context.failpoints?.hit('state.lmdb.remove_generation') === undefined) await old.remove()
    } catch {
      // CURRENT no longer references the generation, so the next open removes it.
    }
  }

  #current(): LmdbGeneration {
    if (this.#generation === undefined) throw new Error('the state is not open')
    return this.#generation
  }
}
