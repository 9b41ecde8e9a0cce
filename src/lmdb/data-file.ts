/**
 * What LMDB trusts of a data file, looked at before it maps it. It opens a file that was cut short, and the first access to a page
 * beyond the end kills the process with SIGBUS, which no `catch` sees. LMDB has no checksums of pages: our values carry their own.
 *
 * The format is that of lmdb 3.5.6 on a 64-bit little-endian machine (`MDB_page` and `MDB_meta` in its mdb.c).
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { CorruptionError, FormatVersionError } from '../base/index.ts'

const pageSizeMin = 512
const pageSizeMax = 65_536
const magicWord = 0xbeefc0de
const formatVersion = 2

/** The meta pages of a data file, with what the newer one says. */
export interface DataFile {
  readonly pageSize: number
  /** Up to the last one that is in use. */
  readonly pageCount: number
  /** Of the last commit. */
  readonly transaction: number
  readonly metaPages: Uint8Array
}

/**
 * Reads what the data file at `path` says of itself.
 * @throws {CorruptionError} it is cut short, overwritten, or none of LMDB's: LMDB must not be let near it
 * @throws {FormatVersionError} another version of LMDB wrote it
 * @throws errors of the file system as they are
 */
export function readDataFile(path: string): DataFile {
  return readMetas(path) ?? readMetas(path) ?? damagedMeta(path)
}

/** `undefined`: they do not fit. An owner may have written both while they were read. */
function readMetas(path: string): DataFile | undefined {
  const { head, actualBytes } = readHead(path)
  const pageSize = head.readUInt32LE(48)
  const metas = [head, head.subarray(pageSize)]
  if (
    pageSize < pageSizeMin ||
    pageSize > pageSizeMax ||
    metas.some((meta) => meta.readUInt32LE(24) !== magicWord)
  )
    throw new CorruptionError(
      { log: path, actualBytes },
      "its data file is not one of LMDB's, or was overwritten",
    )
  const version = head.readUInt16LE(28)
  if (version !== formatVersion)
    throw new FormatVersionError(path, version, formatVersion, 'the LMDB data file')
  const [a = 0, b = 0] = metas.map((meta) => Number(meta.readBigUInt64LE(152)))
  // Commits write to them by turns. With a damaged number, LMDB would show what there was before the last commit.
  if (a + b > 0 && Math.abs(a - b) !== 1) return undefined
  const pageCount = Number(metas[a > b ? 0 : 1]?.readBigUInt64LE(144)) + 1
  const expectedBytes = pageCount * pageSize
  if (actualBytes < expectedBytes) {
    const what = `its data file is cut short: ${expectedBytes} bytes of it were in use, and it has ${actualBytes}`
    throw new CorruptionError({ log: path, actualBytes, expectedBytes }, what)
  }
  return { pageSize, pageCount, transaction: Math.max(a, b), metaPages: head.subarray(0, 2 * pageSize) }
}

function damagedMeta(path: string): never {
  throw new CorruptionError({ log: path }, 'one of the two meta pages of its data file is damaged')
}

/** As much as two meta pages can have; zeros where the file has less. */
function readHead(path: string): { readonly head: Buffer; readonly actualBytes: number } {
  const descriptor = openSync(path, 'r')
  try {
    const head = Buffer.alloc(2 * pageSizeMax)
    readSync(descriptor, head, 0, head.length, 0)
    return { head, actualBytes: fstatSync(descriptor).size }
  } finally {
    closeSync(descriptor)
  }
}
