/**
 * The marker record in the root database, which identifies a data file as Holdfast's. It is a frame with this payload:
 *
 *     u32  format version
 *     u64  the sequence number of the last transaction
 *     u8   kind of environment: an index into `environmentKinds`
 *     16   the random ID of the environment
 */

import {
  decodeFrame,
  encodeFrame,
  formatFrameError,
  readU32,
  readU64,
  writeU32,
  writeU64,
} from '../../base/codec/index.ts'
import type { LockContent, StoreKind } from '../../base/files/index.ts'
import { CorruptionError, FormatVersionError, LogNotFoundError } from '../../base/index.ts'
import { LmdbDatabase } from './database.ts'
import type { NativeRoot } from './native.ts'

/** The leading NUL avoids collisions with the other root keys, which are database names. */
const markerKey = new TextEncoder().encode('\0holdfast')
const environmentVersion = 3
const idOffset = 13
export const environmentIdBytes = 16

/** An environment holds either logs and the application's databases, or one generation of a key-value store. */
const environmentKinds = ['logs', 'state machine'] as const
export type EnvironmentKind = (typeof environmentKinds)[number]

export interface Marker {
  readonly kind: EnvironmentKind
  /** In hexadecimal. */
  readonly id: string
  readonly commitSequence: number
}

/** Returns the store ID in the lock file, which tells the kind of an environment even if its data file is lost. */
export function storeIdOf(kind: EnvironmentKind): StoreKind {
  return `LMDB ${kind}`
}

export function writeMarker(root: NativeRoot, { kind, id, commitSequence }: Marker): void {
  const payload = Buffer.alloc(idOffset + environmentIdBytes)
  writeU32(payload, 0, environmentVersion)
  writeU64(payload, 4, commitSequence)
  payload[12] = environmentKinds.indexOf(kind)
  payload.write(id, idOffset, 'hex')
  root.putSync(markerKey, encodeFrame(markerKey, payload))
}

/**
 * Validates the marker, and checks that no commit which the lock file records is missing. Returns `undefined`
 * if the file has no transaction yet.
 *
 * @param lock The content of the lock file, read before the data file.
 * @throws {LogNotFoundError} If another program created the data file.
 * @throws {CorruptionError} If the marker is corrupt or missing, or commits were lost.
 * @throws {FormatVersionError} If another version wrote the data file.
 */
export function readMarker(directory: string, root: NativeRoot, lock: LockContent): Marker | undefined {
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
  if (error || version !== environmentVersion)
    throw new FormatVersionError(directory, version, environmentVersion, 'the data file')
  const kind = environmentKinds[payload[12] ?? -1]
  if (kind === undefined || payload.length < idOffset + environmentIdBytes)
    throw new CorruptionError({ log: directory }, "the environment's marker is invalid")
  const id = Buffer.from(payload.subarray(idOffset)).toString('hex')
  return { kind, id, commitSequence: readU64(payload, 4) }
}
