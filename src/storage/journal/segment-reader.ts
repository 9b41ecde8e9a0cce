/**
 * Reads byte ranges of segments. Files stay open and one buffer is reused, because opening a file and
 * allocating a buffer would cost more than the read itself.
 */
import { bestEffort, type Clock, type OpenFile, type Path, readFullySync } from '../../base/files/index.ts'
import { type SegmentBytes, wrapSegment } from './record.ts'
import { segmentName, segmentSeed } from './segment-header.ts'

/** Returns at least the byte range `[from, to)` of a segment, unless its file is truncated. May reuse its buffer. */
export type ReadSegment = (sequence: number, from: number, to: number) => SegmentBytes

/** The limit for all journals together. */
const maxOpenFiles = 128
/**
 * The share of the process's spare file descriptors that the cache may use. It is so small that a process
 * which needs these descriptors would run out of them anyway.
 */
const maxShareOfDescriptors = 1 / 256
/** A larger read gets a buffer of its own. */
const maxBufferBytes = 128 * 1024

interface CachedFile {
  readonly reader: SegmentReader
  readonly sequence: number
  readonly file: OpenFile
  readonly seed: number
}

interface FileCache {
  readonly maxFiles: number
  /** In the order in which they were opened. */
  readonly files: Set<CachedFile>
}

/**
 * One cache per file system, so that simulated disks do not affect each other. The key is the file system's
 * clock, because all wrappers of a file system share that object.
 */
const caches = new WeakMap<Clock, FileCache>()

export class SegmentReader {
  readonly #directory: Path
  readonly #journalId: Buffer
  readonly #files = new Map<number, CachedFile>()
  #buffer: Buffer | undefined

  constructor(directory: Path, journalId: Buffer) {
    this.#directory = directory
    this.#journalId = journalId
  }

  /**
   * Reads `[from, to)` of a segment, or less if the file ends earlier. The next read overwrites the result.
   * @param buffer Receives the bytes, and must be large enough. Default: a buffer of the reader.
   */
  read(sequence: number, from: number, to: number, buffer?: Buffer): SegmentBytes {
    const { file, seed } = this.#files.get(sequence) ?? this.#open(sequence)
    try {
      return wrapSegment(
        readFullySync(file, buffer?.subarray(0, to - from) ?? this.#allocate(to - from), from),
        seed,
        from,
      )
    } catch (error) {
      this.closeFile(sequence)
      throw error
    }
  }

  /** An open file would keep the space of a deleted segment in use. */
  closeFile(sequence: number): void {
    const cached = this.#files.get(sequence)
    if (cached === undefined) return
    this.#files.delete(sequence)
    this.#cache.files.delete(cached)
    // The file was only read, and even a failed close releases its descriptor.
    bestEffort(() => cached.file.closeSync())
  }

  /** Closes all files and drops the buffer. The reader stays usable. */
  release(): void {
    for (const sequence of this.#files.keys()) this.closeFile(sequence)
    this.#buffer = undefined
  }

  #open(sequence: number): CachedFile {
    const { files, maxFiles } = this.#cache
    const [oldest] = files
    if (oldest !== undefined && files.size >= maxFiles) oldest.reader.closeFile(oldest.sequence)
    const seed = segmentSeed({ journalId: this.#journalId, sequence })
    const file = this.#directory.join(segmentName(sequence)).open('read')
    const cached = { reader: this, sequence, file, seed }
    this.#files.set(sequence, cached)
    files.add(cached)
    return cached
  }

  #allocate(bytes: number): Buffer {
    if (bytes > maxBufferBytes) return Buffer.allocUnsafeSlow(bytes)
    this.#buffer ??= Buffer.allocUnsafeSlow(maxBufferBytes)
    return this.#buffer.subarray(0, bytes)
  }

  get #cache(): FileCache {
    const { fileSystem } = this.#directory
    const cache = caches.get(fileSystem.clock) ?? {
      maxFiles: Math.min(maxOpenFiles, maxShareOfDescriptors * fileSystem.spareDescriptorsSync()),
      files: new Set(),
    }
    caches.set(fileSystem.clock, cache)
    return cache
  }
}
