/** Native snapshots, which are raw copies of the data file. */

import { rmSync } from 'node:fs'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { hitFailpoint, TimeSlice } from '../../base/index.ts'
import { flushDirectory, GrowingFile, nodeFileSystem, Path } from '../../files/index.ts'
import type {
  DiskBuilder,
  LoadedState,
  NativeImages,
  StateBackend,
  StateBuilder,
  StateImage,
} from '../backend.ts'
import { type AppliedState, keyAfter } from '../core/values.ts'
import { encodeSignature } from '../snapshot/format.ts'
import { generationName } from './current-file.ts'
import { type GenerationContext, LmdbGeneration } from './generation.ts'

const dataFileName = 'data.mdb'
/** Subdirectory in which the file backend stages an image. */
const importName = 'import'
const importLimit = { rows: 1000, bytes: 1024 * 1024 } as const

interface LmdbImagesDeps {
  readonly current: () => LmdbGeneration
  readonly builder: (generation: LmdbGeneration) => DiskBuilder
  /** Allocates the next generation number. */
  readonly nextNumber: () => number
}

export class LmdbImages implements NativeImages<DiskBuilder> {
  readonly #context: GenerationContext
  readonly #deps: LmdbImagesDeps

  constructor(context: GenerationContext, deps: LmdbImagesDeps) {
    this.#context = context
    this.#deps = deps
  }

  take(): StateImage {
    const { state, chunks } = this.#deps.current().takeImage()
    return { chunks: this.#streamChunks(chunks), release: () => state.release() }
  }

  async load(chunks: AsyncIterable<Uint8Array>): Promise<LoadedState<DiskBuilder>> {
    const generation = await writeGeneration(this.#context, this.#deps.nextNumber(), chunks)
    const builder = this.#deps.builder(generation)
    try {
      await verifyRows(generation)
      return { builder, applied: generation.applied }
    } catch (error) {
      await builder.discard()
      throw error
    }
  }

  async *#streamChunks(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
    yield encodeSignature('native')
    yield* chunks
    const { name, failpoints } = this.#context
    hitFailpoint(failpoints, 'state.lmdb.copy.after', { log: name, operation: 'create a snapshot' })
  }
}

/** Copies the rows of an image to a builder of the file backend, through a temporary environment. */
export async function importImage(
  backend: StateBackend,
  chunks: AsyncIterable<Uint8Array>,
  builder: StateBuilder,
): Promise<AppliedState> {
  // LMDB can open only real files.
  const isReal = backend.directory.fileSystem === nodeFileSystem
  const directory = isReal
    ? backend.directory.join(importName).absolute
    : await mkdtemp(join(tmpdir(), 'holdfast-'))
  const context = { name: backend.name, directory, failpoints: undefined, allowUnlocked: true }
  let generation: LmdbGeneration | undefined
  try {
    generation = await writeGeneration(context, 1, chunks)
    await verifyRows(generation)
    for (let from: Uint8Array | undefined; ; await setImmediate()) {
      const rows = generation.tables.rowsIn({ from }, importLimit)
      const last = rows.at(-1)
      if (last === undefined) return generation.applied
      from = keyAfter(last.key)
      await builder.add(rows)
    }
  } finally {
    await generation?.close()
    await rm(directory, { recursive: true, force: true })
  }
}

/** Removes the files that a crash during {@link importImage} left in a store's directory. */
export function removeImportedImage(directory: Path): void {
  if (directory.fileSystem === nodeFileSystem)
    rmSync(directory.join(importName).absolute, { recursive: true, force: true })
}

/** Verifies every row, because a raw copy would otherwise spread the sender's corruption. */
async function verifyRows({ tables, counts }: LmdbGeneration): Promise<void> {
  const slice = new TimeSlice()
  let rows = 0
  let from: Uint8Array | undefined
  do {
    const start = rows
    from = tables.forEachRow(from, () => {
      if (rows > start && slice.isOver) return false
      rows += 1
      return true
    })
    await slice.next()
  } while (from !== undefined)
  if (rows !== counts.keys) throw tables.corrupt(`the image has ${rows} rows, expected ${counts.keys}`)
}

/** Durably writes an image as an inactive generation and opens it. Leaves no files if it fails. */
async function writeGeneration(
  context: GenerationContext,
  number: number,
  chunks: AsyncIterable<Uint8Array>,
): Promise<LmdbGeneration> {
  const directory = new Path(context.directory).join(generationName(number))
  try {
    await mkdir(directory.absolute, { recursive: true })
    const file = new GrowingFile(directory.join(dataFileName))
    try {
      for await (const chunk of chunks) await file.append([chunk])
      await file.seal()
    } finally {
      await file.close()
    }
    await flushDirectory(directory)
    return LmdbGeneration.open(context, number)
  } catch (error) {
    await rm(directory.absolute, { recursive: true, force: true })
    throw error
  }
}
