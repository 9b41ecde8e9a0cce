/** Native snapshots: raw copies of the data file, for replicas that also use LMDB. */
import { constants } from 'node:fs'
import { copyFile, mkdir, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import {
  CorruptionError,
  hitFailpoint,
  LogNotFoundError,
  messageOf,
  SnapshotError,
} from '../../base/index.ts'
import type { ImageContent, NativeImage, NativeImages, StateBuilder } from '../backend.ts'
import { generationName } from './current-file.ts'
import { type GenerationContext, LmdbGeneration } from './generation.ts'
import type { LmdbBuilder } from './lmdb-builder.ts'

const dataFileName = 'data.mdb'

interface LmdbImagesDeps {
  readonly current: () => LmdbGeneration
  readonly builder: (generation: LmdbGeneration) => LmdbBuilder
  /** Allocates the next generation number. */
  readonly nextNumber: () => number
}

export class LmdbImages implements NativeImages {
  readonly kind = 'lmdb'
  readonly #context: GenerationContext
  readonly #deps: LmdbImagesDeps

  constructor(context: GenerationContext, deps: LmdbImagesDeps) {
    this.#context = context
    this.#deps = deps
  }

  take(): NativeImage {
    const { state, chunks } = this.#deps.current().takeImage()
    const { metadata, counts, format } = state
    return { metadata, counts, format, chunks: this.#streamChunks(chunks), release: () => state.release() }
  }

  async build(path: string): Promise<StateBuilder & ImageContent> {
    const number = this.#deps.nextNumber()
    const directory = join(this.#context.directory, generationName(number))
    try {
      await mkdir(directory)
      const target = join(directory, dataFileName)
      await copyFile(path, target, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE)
      await flushFile(target)
      return withSnapshotErrors(() => this.#open(number))
    } catch (error) {
      await rm(directory, { recursive: true, force: true })
      throw error
    }
  }

  async *#streamChunks(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
    yield* chunks
    const { name, failpoints } = this.#context
    hitFailpoint(failpoints, 'state.lmdb.copy.after', { log: name, operation: 'create a snapshot' })
  }

  #open(number: number): StateBuilder & ImageContent {
    const generation = LmdbGeneration.open(this.#context, number)
    const builder = this.#deps.builder(generation)
    const { metadata, counts } = generation
    return {
      metadata,
      counts,
      format: generation.tables.format(),
      add: (rows) => builder.add(rows),
      finish: (finished) => builder.finish(finished),
      publish: () => builder.publish(),
      discard: () => builder.discard(),
    }
  }
}

/** Flushes a file without blocking the event loop. */
async function flushFile(path: string): Promise<void> {
  const file = await open(path)
  try {
    await file.sync()
  } finally {
    await file.close()
  }
}

function withSnapshotErrors<T>(body: () => T): T {
  try {
    return body()
  } catch (error) {
    if (!(error instanceof CorruptionError) && !(error instanceof LogNotFoundError)) throw error
    const message = `Cannot use an LMDB image: ${messageOf(error)}`
    throw new SnapshotError({ snapshot: undefined, kind: 'corrupt' }, message, { cause: error })
  }
}
