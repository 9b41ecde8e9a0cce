/** The marker record in the root database, which identifies a data file as Holdfast's. */

import {
  decodeFrame,
  encodeFrame,
  formatFrameError,
  readU32,
  readU64,
  writeU32,
  writeU64,
} from '../../base/codec/index.ts'
import type { LockContent } from '../../base/files/index.ts'
import { CorruptionError, FormatVersionError, LogNotFoundError } from '../../base/index.ts'
import { LmdbDatabase } from './database.ts'
import type { NativeRoot } from './native.ts'

/** The leading NUL avoids collisions with the other root keys, which are database names. */
const markerKey = Buffer.from('\0holdfast')
/** Version 1 had no stamps. */
const environmentVersion = 2

/** Writes the marker, with the stamp of the current transaction. */
export function writeMarker(root: NativeRoot, stamp: number): void {
  const payload = new Uint8Array(12)
  writeU32(payload, 0, environmentVersion)
  writeU64(payload, 4, stamp)
  root.putSync(markerKey, encodeFrame(markerKey, payload))
}

/**
 * Validates the marker, and checks that no commit which the lock file records is missing. Returns the marker's
 * stamp, if it has one.
 *
 * @param lock The content of the lock file, read before the data file.
 * @throws {LogNotFoundError} If another program created the data file.
 * @throws {CorruptionError} If the marker is corrupt or missing, or commits were lost.
 * @throws {FormatVersionError} If a newer version wrote the data file.
 */
export function checkMarker(directory: string, root: NativeRoot, lock: LockContent): number | undefined {
  const { lastTxnId } = root.env.info()
  const [committed] = lock.durableEnd ?? [0]
  if (lastTxnId < committed) {
    const detail = `the data file ends at transaction ${lastTxnId}, but transaction ${committed} was committed`
    throw new CorruptionError({ log: directory }, detail)
  }
  if (lastTxnId === 0) return undefined
  const stored = new LmdbDatabase(root).peek(markerKey)
  if (stored === undefined) {
    if (lock.store !== undefined)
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
  if (error || version > environmentVersion)
    throw new FormatVersionError(directory, version, environmentVersion, 'the data file')
  return version === 1 ? undefined : readU64(payload, 4)
}
