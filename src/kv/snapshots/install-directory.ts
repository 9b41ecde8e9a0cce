/**
 * What was received of another replica's snapshot: the manifest, and an image with holes. It stays over a restart, and nothing in
 * it is believed: what is there is checked again.
 */

import { crc32 } from '../../codec/index.ts'
import {
  bestEffort,
  createFileSync,
  type OpenFile,
  type Path,
  readAhead,
  readFileSync,
  readFully,
  removeTree,
  unlinkFile,
  writeFully,
} from '../../files/index.ts'
import { blockBytes, type SnapshotManifest } from './manifest.ts'
import { blockLength, decodeManifest, encodeManifest } from './manifest-codec.ts'

const manifestName = 'manifest'
const imageName = 'image'

export interface CheckedBlock {
  readonly block: number
  readonly isRight: boolean
}

export class InstallDirectory {
  readonly manifest: SnapshotManifest
  readonly #path: Path
  /** Nothing of it was received by another process. */
  readonly #isNew: boolean
  #file: OpenFile | undefined
  readonly #uses = new Set<Promise<unknown>>()

  /** Takes over what is at `path` if it is of the same image, and else begins anew. */
  constructor(path: Path, manifest: SnapshotManifest) {
    this.manifest = manifest
    this.#path = path
    this.#isNew = !isOfSameImage(path, manifest)
    if (this.#isNew) {
      this.#clear()
      path.mkdir()
      createFileSync(path.join(manifestName), Buffer.from(encodeManifest(manifest)))
    }
    this.imagePath.withFile('create', (file) => file.truncateSync(manifest.bytes))
    this.#file = this.imagePath.open('write')
  }

  get imagePath(): Path {
    return this.#path.join(imageName)
  }

  /** The blocks that are there and right. */
  async findBlocks(): Promise<Set<number>> {
    const found = new Set<number>()
    if (this.#isNew) return found
    for await (const { block, isRight } of this.check()) if (isRight) found.add(block)
    return found
  }

  /** Reads every block, in order, and says of each whether it is what the manifest says. */
  async *check(): AsyncGenerator<CheckedBlock, void, undefined> {
    let block = 0
    for await (const bytes of this.blocks()) {
      yield { block, isRight: crc32(bytes, 0) === this.manifest.checksums[block] }
      block += 1
    }
  }

  /** All of them, in order, as they are there; a hole has zeros. Each is valid until the next is asked for. */
  async *blocks(): AsyncGenerator<Uint8Array, void, undefined> {
    const { bytes, checksums } = this.manifest
    let block = 0
    yield* readAhead(Math.min(bytes, blockBytes), async (memory) => {
      if (block === checksums.length) return undefined
      const position = block * blockBytes
      const length = blockLength(bytes, block)
      block += 1
      return this.#use((file) => readFully(file, memory.subarray(0, length), position))
    })
  }

  /** Durable when it resolves: left to the end, gigabytes would go to the disk at once, and the log beside them would wait. */
  async writeBlock(block: number, bytes: Uint8Array): Promise<void> {
    await this.#use(async (file) => {
      await writeFully(file, [bytes], block * blockBytes)
      await file.flush()
    })
  }

  async close(): Promise<void> {
    const file = this.#file
    this.#file = undefined
    await Promise.allSettled(this.#uses)
    await file?.close()
  }

  async remove(): Promise<void> {
    await this.close()
    // The installation may have succeeded, and the next one clears any leftovers.
    bestEffort(() => this.#clear())
  }

  #clear(): void {
    const freeSpace = this.imagePath.exists() ? unlinkFile(this.imagePath) : undefined
    try {
      removeTree(this.#path)
    } finally {
      freeSpace?.()
    }
  }

  async #use<T>(use: (file: OpenFile) => Promise<T>): Promise<T> {
    if (this.#file === undefined) throw new Error('the installation has ended')
    const used = use(this.#file)
    this.#uses.add(used)
    try {
      return await used
    } finally {
      this.#uses.delete(used)
    }
  }
}

function isOfSameImage(path: Path, manifest: SnapshotManifest): boolean {
  try {
    const found = decodeManifest(readFileSync(path.join(manifestName)).toString())
    return (
      found.root === manifest.root &&
      found.kind === manifest.kind &&
      found.applied.index === manifest.applied.index
    )
  } catch {
    return false
  }
}
