/**
 * Encoding of the metadata file: a checksummed frame containing a version, fixed-size fields, the membership,
 * the control record and the ID of the log. The checksum covers the snapshot ID, so another snapshot's file is
 * rejected.
 */
import { strict as assert } from 'node:assert'
import {
  decodeFrame,
  encodeFrame,
  formatFrameError,
  frameOverheadBytes,
  frameVersion,
  readU64,
  writeU64,
} from '../../base/codec/index.ts'
import { FormatVersionError, type SnapshotError } from '../../base/index.ts'
import { unusableSnapshotError } from './snapshot-errors.ts'
import { parseSnapshotId } from './snapshot-id.ts'
import { maxControlBytes, maxMembershipBytes, type SnapshotInfo } from './snapshot-info.ts'

/**
 * Payload format versions. The enclosing frame is versioned separately. Version 3 appends the ID of the log and its
 * length in one byte. A snapshot has no log if it is being sent to a peer, or if its store had none.
 */
const versions = { withoutLog: 2, withLog: 3 } as const
export const maxLogIdBytes = 64
const offsets = {
  index: 1,
  term: 9,
  bytes: 17,
  createdAt: 25,
  sha256: 33,
  hasMembership: 65,
  controlBytes: 66,
  membership: 74,
} as const

/** Maximum size of a valid metadata file. Larger files are rejected without being read. */
export const maxSnapshotMetadataBytes: number =
  frameOverheadBytes + offsets.membership + maxMembershipBytes + maxControlBytes + maxLogIdBytes + 1

export interface SnapshotMetadata {
  readonly info: SnapshotInfo
  /** The ID of the log for which the snapshot was written, if any. */
  readonly logId: string | undefined
}

export function encodeSnapshotMetadata(info: SnapshotInfo, logId?: string): Uint8Array {
  const { membership = new Uint8Array(), control = new Uint8Array() } = info
  const trailer = logId === undefined ? [] : [...Buffer.from(logId), Buffer.byteLength(logId)]
  const payload = new Uint8Array(offsets.membership + membership.length + control.length + trailer.length)
  payload[0] = logId === undefined ? versions.withoutLog : versions.withLog
  writeU64(payload, offsets.index, info.index)
  writeU64(payload, offsets.term, info.term)
  writeU64(payload, offsets.bytes, info.bytes)
  writeU64(payload, offsets.createdAt, info.createdAt)
  payload.set(Buffer.from(info.sha256, 'hex'), offsets.sha256)
  payload[offsets.hasMembership] = info.membership === undefined ? 0 : 1
  payload.set(membership, offsets.membership)
  writeU64(payload, offsets.controlBytes, control.length)
  payload.set(control, offsets.membership + membership.length)
  payload.set(trailer, payload.length - trailer.length)
  return encodeFrame(frameKey(info.id), payload)
}

/**
 * Verifies and decodes the metadata file of snapshot `id`.
 *
 * @param name Store name used in errors.
 * @throws {SnapshotError} If the metadata is corrupt or belongs to another snapshot.
 * @throws {FormatVersionError} If it was written by a newer version of Holdfast.
 */
export function decodeSnapshotMetadata(name: string, id: string, frame: Uint8Array): SnapshotMetadata {
  const { payload, error } = decodeFrame(frameKey(id), frame)
  if (error?.kind === 'version') throw unsupportedFormat(name, id, error.found, frameVersion)
  if (error !== undefined) throw corrupt(id, `has ${formatFrameError(error)}`)
  const version = payload[0] ?? 0
  const hasLog = version === versions.withLog
  if (version > 0 && version !== versions.withoutLog && !hasLog)
    throw unsupportedFormat(name, id, version, versions.withLog)
  const end = hasLog ? payload.length - 1 - (payload.at(-1) ?? 0) : payload.length
  if (version === 0 || end < offsets.membership)
    throw corrupt(id, `has an invalid payload (version ${version}, ${payload.length} bytes)`)
  const logId = hasLog ? Buffer.from(payload.subarray(end, -1)).toString() : undefined
  return { info: decodePayload(id, payload.subarray(0, end)), logId }
}

function decodePayload(id: string, payload: Uint8Array): SnapshotInfo {
  const info = {
    id,
    index: readU64(payload, offsets.index),
    term: readU64(payload, offsets.term),
    bytes: readU64(payload, offsets.bytes),
    createdAt: readU64(payload, offsets.createdAt),
    sha256: Buffer.from(payload.subarray(offsets.sha256, offsets.hasMembership)).toString('hex'),
  }
  const idFields = parseSnapshotId(id)
  // The checksum covers the ID, so a mismatch here is a bug, not corruption.
  assert(
    idFields?.index === info.index && idFields.term === info.term,
    `metadata of ${id} does not match its ID`,
  )
  const controlStart = payload.length - readU64(payload, offsets.controlBytes)
  const membership = new Uint8Array(payload.subarray(offsets.membership, controlStart))
  const control = new Uint8Array(payload.subarray(controlStart))
  return {
    ...info,
    ...(payload[offsets.hasMembership] !== 0 && { membership }),
    ...(control.length > 0 && { control }),
  }
}

function frameKey(id: string): Uint8Array {
  return Buffer.from(`snapshot ${id}`)
}

function corrupt(id: string, detail: string): SnapshotError {
  return unusableSnapshotError(id, 'corrupt', `its metadata ${detail}`)
}

function unsupportedFormat(name: string, id: string, found: number, supported: number): FormatVersionError {
  return new FormatVersionError(name, found, supported, `the metadata of snapshot ${id}`)
}
