/** The marker record in the root database, which identifies a data file as Holdfast's. */

import { CorruptionError, FormatVersionError, LogNotFoundError } from '../base/index.ts'
import { decodeFrame, encodeFrame, formatFrameError, readU32, writeU32 } from '../codec/index.ts'
import { hasStoreId, Path, readLockFile } from '../files/index.ts'
import { LmdbDatabase } from './database.ts'
import type { NativeRoot } from './native.ts'

/** The leading NUL avoids collisions with the other root keys, which are database names. */
const markerKey = Buffer.from('\0holdfast')
const environmentVersion = 1

/** Writes the marker. Must be called inside a transaction. */
export function writeMarker(root: NativeRoot): void {
  const version = new Uint8Array(4)
  writeU32(version, 0, environmentVersion)
  root.putSync(markerKey, encodeFrame(markerKey, version))
}

/**
 * Validates the marker, and checks that no commit from before the last clean shutdown is missing.
 *
 * @throws {LogNotFoundError} If another program created the data file.
 * @throws {CorruptionError} If the marker is corrupt or missing, or commits were lost.
 * @throws {FormatVersionError} If a newer version wrote the data file.
 */
export function checkMarker(directory: string, root: NativeRoot): void {
  const stored = new LmdbDatabase(root).peek(markerKey)
  if (stored === undefined) {
    if (hasStoreId(new Path(directory)))
      throw new CorruptionError({ log: directory }, "the environment's marker is missing")
    throw new LogNotFoundError(
      directory,
      `The LMDB data file in ${directory} was not created by Holdfast. Use another directory`,
    )
  }
  const { payload, error } = decodeFrame(markerKey, stored)
  if (error && error.kind !== 'version')
    throw new CorruptionError({ log: directory }, `the environment's marker has ${formatFrameError(error)}`)
  const version = error ? error.found : readU32(payload, 0)
  if (version !== environmentVersion)
    throw new FormatVersionError(directory, version, environmentVersion, 'the data file')
  const { lastTxnId } = root.env.info()
  const [closed] = readLockFile(new Path(directory)).durableEnd ?? [0]
  if (lastTxnId >= closed) return
  const detail = `the data file ends at transaction ${lastTxnId}, but was closed at transaction ${closed}`
  throw new CorruptionError({ log: directory }, detail)
}
