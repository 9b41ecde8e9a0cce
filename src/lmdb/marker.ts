/** The record in the root database that says that a data file is ours. */

import { CorruptionError, FormatVersionError, LogNotFoundError } from '../base/index.ts'
import { decodeFrame, describeDefect, encodeFrame, readU32, writeU32 } from '../codec/index.ts'
import { hasStoreMark, Path, readLockFile } from '../files/index.ts'
import { LmdbDatabase } from './database.ts'
import type { NativeRoot } from './native.ts'

/** The other keys of the root database are the names of databases. */
const markerKey = Buffer.from('\0holdfast')
/** The format of the environment. */
const environmentVersion = 1

/** In a transaction. */
export function writeMarker(root: NativeRoot): void {
  const version = new Uint8Array(4)
  writeU32(version, 0, environmentVersion)
  root.putSync(markerKey, encodeFrame(markerKey, version))
}

/**
 * @throws {LogNotFoundError} another program made the data file
 * @throws {CorruptionError} the marker is damaged or gone, or the last commits are
 * @throws {FormatVersionError} a newer version made it
 */
export function checkMarker(directory: string, root: NativeRoot): void {
  const stored = new LmdbDatabase(root).peek(markerKey)
  if (stored === undefined) {
    if (hasStoreMark(new Path(directory)))
      throw new CorruptionError({ log: directory }, "the environment's marker is missing")
    throw new LogNotFoundError(
      directory,
      `The LMDB data file in ${directory} was not made by Holdfast; give another directory`,
    )
  }
  const { payload, defect } = decodeFrame(markerKey, stored)
  if (defect && defect.kind !== 'version')
    throw new CorruptionError({ log: directory }, `the environment's marker has ${describeDefect(defect)}`)
  const version = defect ? defect.found : readU32(payload, 0)
  if (version !== environmentVersion)
    throw new FormatVersionError(directory, version, environmentVersion, 'the data file')
  const { lastTxnId } = root.env.info()
  const [closed] = readLockFile(new Path(directory)).durableEnd ?? [0]
  if (lastTxnId >= closed) return
  const what = `its data file ends with transaction ${lastTxnId}, and had ${closed} when it was closed`
  throw new CorruptionError({ log: directory }, what)
}
