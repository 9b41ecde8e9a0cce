/**
 * Validates a data file before LMDB maps it. LMDB opens a truncated file without error, and the first access
 * past its end kills the process with SIGBUS. LMDB has no page checksums, so Holdfast checksums each value.
 *
 * The offsets match lmdb 3.5.9 on 64-bit little-endian machines (`MDB_page` and `MDB_meta` in mdb.c).
 */
import { CorruptionError, FormatVersionError } from '../base/index.ts'
import { type Path, readFullySync } from '../files/index.ts'

const minPageSize = 512
const maxPageSize = 65_536
const magicWord = 0xbeefc0de
const formatVersion = 2

/** The two meta pages of a data file, and the fields of the newer one. */
export interface DataFile {
  readonly pageSize: number
  /** Number of pages up to and including the last one in use. */
  readonly pageCount: number
  /** ID of the last committed transaction. */
  readonly transaction: number
  readonly metaPages: Uint8Array
}

/**
 * Reads and validates the meta pages. File system errors propagate unchanged.
 *
 * @throws {CorruptionError} If the file is truncated, overwritten or not an LMDB file. It is unsafe to map.
 * @throws {FormatVersionError} If the LMDB format version is unsupported.
 */
export function readDataFile(path: Path): DataFile {
  return readMetaPages(path) ?? readMetaPages(path) ?? throwCorruptMeta(path.absolute)
}

/**
 * Returns `undefined` if the two meta pages are inconsistent. The caller should retry, because a running
 * owner may have rewritten them during the read.
 */
function readMetaPages(file: Path): DataFile | undefined {
  const path = file.absolute
  const { header, actualBytes } = readHeader(file)
  const pageSize = header.readUInt32LE(48)
  const metas = [header, header.subarray(pageSize)]
  if (
    pageSize < minPageSize ||
    pageSize > maxPageSize ||
    metas.some((meta) => meta.readUInt32LE(24) !== magicWord)
  )
    throw new CorruptionError(
      { log: path, actualBytes },
      'the data file is not an LMDB file or was overwritten',
    )
  const version = header.readUInt16LE(28)
  if (version !== header.readUInt16LE(pageSize + 28))
    throw new CorruptionError({ log: path }, 'the meta pages of the data file have different versions')
  if (version !== formatVersion)
    throw new FormatVersionError(path, version, formatVersion, 'the LMDB data file')
  const [a = 0, b = 0] = metas.map((meta) => Number(meta.readBigUInt64LE(152)))
  // Commits alternate between the two pages, so their IDs must be consecutive. A corrupt ID could make LMDB
  // silently roll back the last commit.
  if (a + b > 0 && Math.abs(a - b) !== 1) return undefined
  const pageCount = Number(metas[a > b ? 0 : 1]?.readBigUInt64LE(144)) + 1
  const expectedBytes = pageCount * pageSize
  if (actualBytes < expectedBytes) {
    const detail = `the data file is truncated: expected at least ${expectedBytes} bytes, found ${actualBytes}`
    throw new CorruptionError({ log: path, actualBytes, expectedBytes }, detail)
  }
  return { pageSize, pageCount, transaction: Math.max(a, b), metaPages: header.subarray(0, 2 * pageSize) }
}

/** Returns the pages of the database that a value of the root database describes, or 0 for any other value. */
export function countPagesOfRecord(value: Uint8Array): number {
  if (value.length !== 48) return 0
  const record = Buffer.from(value)
  return Number(record.readBigUInt64LE(8) + record.readBigUInt64LE(16) + record.readBigUInt64LE(24))
}

function throwCorruptMeta(path: string): never {
  throw new CorruptionError(
    { log: path },
    'the meta pages of the data file have inconsistent transaction IDs',
  )
}

/** Reads enough bytes for two meta pages of the maximum size, padding a shorter file with zeros. */
function readHeader(path: Path): { readonly header: Buffer; readonly actualBytes: number } {
  return path.withFile('read', (file) => {
    const header = Buffer.alloc(2 * maxPageSize)
    readFullySync(file, header, 0)
    return { header, actualBytes: file.statSync().size }
  })
}
