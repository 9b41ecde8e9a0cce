/**
 * Validates a data file before LMDB maps it. LMDB opens a truncated file without error, and the first access
 * past its end kills the process with SIGBUS. LMDB has no page checksums, so Holdfast checksums each value.
 *
 * The offsets match lmdb 3.5.12 on 64-bit little-endian machines (`MDB_meta` in mdb.c).
 */

import { type Path, readFullySync } from '../../base/files/index.ts'
import { CorruptionError, FormatVersionError } from '../../base/index.ts'
import { catalogName } from './native.ts'
import {
  findMalformedPage,
  flags,
  hasEveryUsedPage,
  maxPageSize,
  nodesOf,
  noPage,
  page,
  readPage,
  readU64,
  type Trees,
  tree,
} from './pages.ts'

const minPageSize = 512
const magicWord = 0xbeefc0de
const formatVersion = 2
/**
 * A healthy file ends before its last page only by as much as a transaction has outgrown its estimate. Far more
 * means that the page number is damaged, and the next write would fill the disk with zeros up to it.
 */
const maxMissingBytes = 256 * 1024 * 1024

/** Offsets in a meta page. */
const meta = {
  magic: 24,
  version: 28,
  pageSize: 48,
  freeTree: 48,
  mainTree: 96,
  lastPage: 144,
  id: 152,
} as const

/** The two meta pages of a data file, and the fields of the newer one. */
export interface DataFile extends Trees {
  /** Number of pages up to and including the last one in use. */
  readonly pageCount: number
  /** ID of the last committed transaction. */
  readonly transaction: number
  readonly metaPages: Uint8Array
}

/**
 * Validates a data file that nobody is writing. File system errors propagate unchanged.
 *
 * @param log The name in errors.
 * @throws {CorruptionError} If the file is truncated, overwritten or not an LMDB file. It is unsafe to map.
 * @throws {FormatVersionError} If the LMDB format version is unsupported.
 */
export function checkDataFile(path: Path, log: string = path.absolute): DataFile {
  const dataFile = readMetaPages(path)
  const { pageCount, pageSize, transaction, roots } = dataFile
  path.withFile('read', (file) => {
    const [actualBytes, expectedBytes] = [file.statSync().size, pageCount * pageSize]
    const missingBytes = expectedBytes - actualBytes
    // If a transaction outgrows the preallocated space and then frees its last pages again, LMDB never writes them.
    if (missingBytes > maxMissingBytes || (missingBytes > 0 && !hasEveryUsedPage(file, dataFile))) {
      const detail = `the data file is truncated: expected at least ${expectedBytes} bytes, found ${actualBytes}`
      throw new CorruptionError({ log, actualBytes, expectedBytes }, detail)
    }
    const [, main] = roots
    if (main === noPage) return
    // Every commit writes a new root page. Earlier ones stay in the file, and a damaged meta page can select one.
    const writer = main < pageCount ? readU64(readPage(file, main, pageSize), page.transaction) : undefined
    if (writer !== transaction)
      throw new CorruptionError({ log }, `the root page ${main} is not that of transaction ${transaction}`)
  })
  return dataFile
}

/**
 * Returns an error if a page of the free list, the root database or the catalog is malformed. Every commit changes
 * these trees, so none is safe then, although the file may still be readable. The other trees can be too large to check.
 *
 * @param log The name in the error.
 */
export function findSharedDamage(
  path: Path,
  trees: Trees,
  log: string = path.absolute,
): CorruptionError | undefined {
  const number = path.withFile('read', (file) => findMalformedPage(file, trees, catalogName))
  if (number === undefined) return undefined
  return new CorruptionError({ log }, `page ${number} of the data file is damaged`)
}

/** Returns whether `path` is a file that begins like an LMDB data file. */
export function isDataFile(path: Path): boolean {
  return path.stat()?.kind === 'file' && readHeader(path).header.readUInt32LE(meta.magic) === magicWord
}

/** Reads and validates only the meta pages, which is possible beside an owner. Throws like {@link checkDataFile}. */
export function readMetaPages(path: Path): DataFile {
  const dataFile = tryReadMetaPages(path) ?? tryReadMetaPages(path)
  if (dataFile !== undefined) return dataFile
  throw new CorruptionError(
    { log: path.absolute },
    'the meta pages of the data file have inconsistent transaction IDs',
  )
}

/**
 * Returns `undefined` if the two meta pages are inconsistent. The caller should retry, because a running
 * owner may have rewritten them during the read.
 */
function tryReadMetaPages(file: Path): DataFile | undefined {
  const path = file.absolute
  const { header, actualBytes } = readHeader(file)
  const pageSize = header.readUInt32LE(meta.pageSize)
  const [first, second] = [header, header.subarray(pageSize)]
  if (
    pageSize < minPageSize ||
    pageSize > maxPageSize ||
    [first, second].some((bytes) => bytes.readUInt32LE(meta.magic) !== magicWord)
  )
    throw new CorruptionError(
      { log: path, actualBytes },
      'the data file is not an LMDB file or was overwritten',
    )
  const version = first.readUInt16LE(meta.version)
  if (version !== second.readUInt16LE(meta.version) || pageSize !== second.readUInt32LE(meta.pageSize))
    throw new CorruptionError({ log: path }, 'the meta pages of the data file have different formats')
  if (version !== formatVersion)
    throw new FormatVersionError(path, version, formatVersion, 'the LMDB data file')
  const [a, b] = [readU64(first, meta.id), readU64(second, meta.id)]
  // Commits alternate between the two pages, so their IDs must be consecutive. A corrupt ID could make LMDB
  // silently roll back the last commit.
  if (a + b > 0 && Math.abs(a - b) !== 1) return undefined
  // Both IDs are 0 until the first commit. If its meta page write fails, LMDB restores the ID but not the roots.
  const newer = a >= b ? first : second
  return {
    pageSize,
    pageCount: readU64(newer, meta.lastPage) + 1,
    transaction: Math.max(a, b),
    roots: [readU64(newer, meta.freeTree + tree.root), readU64(newer, meta.mainTree + tree.root)],
    metaPages: header.subarray(0, 2 * pageSize),
  }
}

/** The pages on the free list. */
export interface FreePages {
  /** The pages that the next transaction can use, unless a reader still needs them. */
  readonly reusable: number
  /** The pages that the last transaction has freed. They become reusable after one more. */
  readonly recent: number
}

/** Reads the free list between two transactions. Stops once it has found `enough` reusable pages. */
export function countFreePages(path: Path, enough: number): FreePages {
  const { pageSize, pageCount, transaction, roots } = readMetaPages(path)
  const counts = { reusable: 0, recent: 0 }
  path.withFile('read', (file) => {
    // The keys are the IDs of the transactions that freed the pages, so this visits the most recent leaf first.
    const pending = [roots[0]]
    for (let visited = 0; counts.reusable < enough && visited < pageCount; visited++) {
      const number = pending.pop() ?? noPage
      if (number >= pageCount) return
      const bytes = readPage(file, number, pageSize)
      for (const { child, nodeFlags, key, value, valueBytes } of nodesOf(bytes)) {
        if (child !== undefined) {
          pending.push(child)
          continue
        }
        const length = Math.min(valueBytes, 16 * pageCount)
        const list =
          nodeFlags & flags.overflowNode
            ? readFullySync(file, Buffer.alloc(length), readU64(bytes, value) * pageSize + page.nodeTable)
            : bytes.subarray(value, value + length)
        counts[readU64(bytes, key) < transaction ? 'reusable' : 'recent'] += countListedPages(list)
      }
    }
  })
  return counts
}

/**
 * Counts the pages in one value of the free list. The value is an array of 64-bit integers, which starts with
 * the number of items. An item is 0 for an unused slot, or a page number. A negative item `-n` stands for `n`
 * adjacent pages, and is followed by the number of the first.
 */
function countListedPages(list: Buffer): number {
  const end = list.length < 8 ? 0 : Math.min(list.length - 7, 8 * (readU64(list, 0) + 1))
  let pages = 0
  for (let at = 8; at < end; at += 8) {
    const item = Number(list.readBigInt64LE(at))
    pages += item < 0 ? -item : Math.sign(item)
    if (item < 0) at += 8
  }
  return pages
}

/** Reads enough bytes for two meta pages of the maximum size, padding a shorter file with zeros. */
function readHeader(path: Path): { readonly header: Buffer; readonly actualBytes: number } {
  return path.withFile('read', (file) => {
    const header = Buffer.alloc(2 * maxPageSize)
    readFullySync(file, header, 0)
    return { header, actualBytes: file.statSync().size }
  })
}
