/**
 * Stores the state in LMDB. Each generation is a directory with an environment that holds a complete state,
 * and the CURRENT file names the active one. Every write is one durable transaction. To replace the state, a
 * new generation is built and made durable, and then CURRENT is replaced atomically.
 */

import {
  assertStoreKind,
  currentFileName,
  flushDirectorySync,
  flushFilesSync,
  makeDirectoryDurable,
  OwnerLock,
  Path,
} from '../../../base/files/index.ts'
import {
  CorruptionError,
  checkDirectory,
  hitLikeSystemCall,
  LogNotFoundError,
  withOpenErrors,
} from '../../../base/index.ts'
import type { BackendRecovery, FlushBatch, PinnedState, RecoverOptions, StateDisk } from '../backend.ts'
import type { AppliedState, ExpiryEntry, Row, StoredCounts } from '../commands/values.ts'
import {
  creatingFileName,
  discardPreparedCurrent,
  generationName,
  isRemovedGeneration,
  listGenerations,
  readCurrent,
  removeGeneration,
} from './current-file.ts'
import { type GenerationContext, LmdbGeneration } from './generation.ts'
import { LmdbBuilder } from './lmdb-builder.ts'

export class LmdbStateDisk implements StateDisk {
  readonly name: string
  readonly directory: Path
  readonly #context: GenerationContext
  #storeId = ''
  #generation: LmdbGeneration | undefined
  /** The active generation, any that is being built, and the replaced ones that are still pinned. */
  readonly #openGenerations = new Set<LmdbGeneration>()
  #lock: OwnerLock | undefined
  #closing: AbortSignal | undefined
  #lastNumber = 0
  #isAborted = false
  /** Removals of replaced and discarded generations that are still in progress. */
  readonly #removals = new Set<Promise<void>>()

  constructor(context: GenerationContext) {
    checkDirectory(context.directory)
    this.name = context.name
    this.directory = new Path(context.directory)
    this.#context = { ...context, directory: this.directory.absolute }
  }

  get storeId(): string {
    return this.#storeId
  }

  get applied(): AppliedState {
    return this.#current().applied
  }

  recover({ create, storeId, closing }: RecoverOptions): BackendRecovery {
    this.#closing = closing
    return withOpenErrors(this.name, () => {
      assertStoreKind(this.directory, 'LMDB generations')
      if (!create) this.#assertExists()
      makeDirectoryDurable(this.directory)
      this.#lock = OwnerLock.acquire(this.directory, this.#context)
      try {
        // Another store may have been created before the lock was taken.
        assertStoreKind(this.directory, 'LMDB generations')
        // The previous owner may have crashed between renaming CURRENT and flushing the directory. Make the
        // rename durable before removing the generation that it replaced. In a copy, CURRENT may be unflushed too.
        flushFilesSync(this.directory, (name) => name === currentFileName)
        this.#recover(storeId)
        return {}
      } catch (error) {
        void this.abort()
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
    return this.#current().write(step, this.#closing)
  }

  counts(): StoredCounts {
    return this.#current().counts
  }

  pin(): PinnedState {
    return this.#current().pin()
  }

  build(): LmdbBuilder {
    const storeId = this.#storeId
    const generation = this.#track(LmdbGeneration.create(this.#context, ++this.#lastNumber, storeId))
    const context = { ...this.#context, storeId, retire: () => this.#retire(generation) }
    return new LmdbBuilder(context, generation, () => this.#activate(generation))
  }

  sizeBytes(): number {
    return this.#current().environment.stats().sizeBytes
  }

  async close(): Promise<void> {
    await this.#generation?.close()
    while (this.#removals.size > 0) await Promise.allSettled(this.#removals)
    this.#lock?.release()
  }

  abort(): Promise<unknown> {
    this.#isAborted = true
    const generations = [...this.#openGenerations]
    for (const generation of generations) generation.abort()
    this.#lock?.release()
    return Promise.all([...generations.map(({ environment }) => environment.closed), ...this.#removals])
  }

  #track(generation: LmdbGeneration): LmdbGeneration {
    this.#openGenerations.add(generation)
    void generation.environment.closed.then(() => this.#openGenerations.delete(generation))
    return generation
  }

  #assertExists(): void {
    const { name, directory } = this.#context
    if (readCurrent(name, directory) !== undefined) return
    if (this.directory.exists() && listGenerations(directory).length > 0) return
    throw new LogNotFoundError(
      name,
      `No state machine found in ${directory}. Check that the volume is mounted, or pass \`create: true\` on the first start`,
    )
  }

  #recover(storeId: string): void {
    const current = readCurrent(this.name, this.directory.absolute)
    const taken = listGenerations(this.directory.absolute)
    const numbers = taken.filter(
      (number) => !isRemovedGeneration(this.directory.join(generationName(number))),
    )
    const creating = this.directory.join(creatingFileName)
    if (current === undefined && !creating.exists() && numbers.length > 0)
      throw new CorruptionError({ log: this.name }, 'the CURRENT file is missing, but a generation exists')
    this.#lastNumber = Math.max(0, ...taken)
    if (current !== undefined) this.#generation = this.#track(LmdbGeneration.open(this.#context, current))
    this.#storeId = this.#generation?.tables.storeId() ?? storeId
    this.#removeOrphans(numbers.filter((number) => number !== current))
    if (current === undefined) {
      creating.open('create').closeSync()
      flushDirectorySync(this.directory)
      this.build().publish()
    }
    if (creating.exists()) {
      creating.unlink()
      flushDirectorySync(this.directory)
    }
  }

  /** Removes CURRENT.new and the given generations. */
  #removeOrphans(numbers: readonly number[]): void {
    discardPreparedCurrent(this.directory.absolute)
    for (const number of numbers) removeGeneration(this.directory.join(generationName(number)))
  }

  /** Activates `generation`. The previous one is removed once its last pin is released. */
  #activate(generation: LmdbGeneration): void {
    const old = this.#generation
    this.#generation = generation
    if (old !== undefined) void this.#retire(old)
  }

  #retire(generation: LmdbGeneration): Promise<void> {
    const removal = this.#remove(generation)
    this.#removals.add(removal)
    return removal.finally(() => this.#removals.delete(removal))
  }

  async #remove(old: LmdbGeneration): Promise<void> {
    await old.close()
    try {
      hitLikeSystemCall(this.#context.failpoints, 'state.lmdb.remove_generation')
      await old.remove(() => this.#isAborted)
    } catch (error) {
      // CURRENT does not reference the generation, so the next open removes it.
      this.#context.report('clean_up', error)
    }
  }

  #current(): LmdbGeneration {
    if (this.#generation === undefined) throw new Error('the state is not open')
    return this.#generation
  }
}
