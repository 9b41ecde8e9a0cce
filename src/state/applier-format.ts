/**
 * What an applier adds to the bytes of a state machine. Integers are big-endian.
 *
 * ```text
 *   entry      u8 0xfc, u8 version, u64 time, 16 bytes ID of the proposal, the command
 *   snapshot   u8 0xfc, u8 version, u64 time, u64 revision, u64 index, u64 term, u64 index of the last config
 *              entry, u32 CRC-32 of the membership, the state
 * ```
 *
 * Neither UTF-8 nor CBOR can start with 0xfc, so a command that has bypassed the applier is refused. The
 * position of a snapshot is part of its data, so the checksum covers it and no transport can leave it out or
 * alter it.
 */
import { randomBytes } from 'node:crypto'
import { isUint8Array } from 'node:util/types'
import { crc32, readU32, readU64, writeU32, writeU64 } from '../base/codec/index.ts'
import {
  FormatVersionError,
  InvalidArgumentError,
  invalidArgument,
  type LogId,
  SnapshotError,
} from '../base/index.ts'
import type { SnapshotInfo } from '../storage/snapshots/index.ts'

const marker = 0xfc
const formatVersion = 1
const offsets = {
  time: 2,
  id: 10,
  revision: 10,
  index: 18,
  term: 26,
  configIndex: 34,
  membership: 42,
} as const
export const entryHeaderBytes = 26
export const snapshotHeaderBytes = 46

/** The part of an ID that is drawn at random. The other six bytes count the proposals. */
const originBytes = 10

/** Encodes the commands of one applier, and recognizes them in the log. */
export class Proposals {
  readonly #origin = randomBytes(originBytes)
  #count = 0

  encode(time: number, command: Uint8Array): { readonly id: string; readonly data: Uint8Array } {
    const data = withHeader(time, entryHeaderBytes + command.length)
    data.set(this.#origin, offsets.id)
    data.writeUIntBE(this.#count++, offsets.id + originBytes, 6)
    data.set(command, entryHeaderBytes)
    return { id: data.toString('hex', offsets.id, entryHeaderBytes), data }
  }

  /** Returns the ID of an entry, unless another applier has encoded it. */
  idOf(data: Uint8Array): string | undefined {
    if (!this.isOwn(data)) return undefined
    return Buffer.from(data.buffer, data.byteOffset).toString('hex', offsets.id, entryHeaderBytes)
  }

  isOwn(data: Uint8Array): boolean {
    for (let at = 0; at < originBytes; at++) if (data[offsets.id + at] !== this.#origin[at]) return false
    return true
  }
}

/** Accepts every version, because a node can store an entry that it cannot apply yet. */
export function checkIsEncoded(log: string, index: number, data: Uint8Array): void {
  if (!hasHeader(data, entryHeaderBytes) && versionOf(data) <= formatVersion)
    throw unknownFormatError(log, `entry ${index}`, 'encode', data)
}

export function readEntryTime(log: string, index: number, data: Uint8Array): number {
  if (!hasHeader(data, entryHeaderBytes)) throw unknownFormatError(log, `entry ${index}`, 'encode', data)
  return readU64(data, offsets.time)
}

/** Like {@link readEntryTime}, but returns 0 for an entry that is stored and cannot be applied yet. */
export function peekEntryTime(data: Uint8Array): number {
  const isKnown = data[0] === marker && data[1] === formatVersion && data.length >= entryHeaderBytes
  return isKnown ? readU64(data, offsets.time) : 0
}

export interface SnapshotHeader extends LogId {
  readonly time: number
  readonly revision: number
  /** The index of the last `config` entry that the snapshot covers, or 0. */
  readonly configIndex: number
}

export function encodeSnapshotHeader(fields: SnapshotHeader, membership: Uint8Array | undefined): Uint8Array {
  const { index, term, time, revision, configIndex } = fields
  const header = withHeader(time, snapshotHeaderBytes)
  writeU64(header, offsets.revision, revision)
  writeU64(header, offsets.index, index)
  writeU64(header, offsets.term, term)
  writeU64(header, offsets.configIndex, configIndex)
  writeU32(header, offsets.membership, checksumOf(membership))
  return header
}

/**
 * @throws {SnapshotError} With kind `mismatch` if `info` is not the metadata with which the snapshot was
 * taken.
 */
export function decodeSnapshotHeader(log: string, info: SnapshotInfo, data: Uint8Array): SnapshotHeader {
  const subject = `the snapshot at index ${info.index} of term ${info.term}`
  if (!hasHeader(data, snapshotHeaderBytes)) throw unknownFormatError(log, subject, 'compact', data)
  const mismatch = (problem: string) =>
    new SnapshotError(
      { snapshot: info.id, kind: 'mismatch' },
      `Cannot use ${subject} with log "${log}": ${problem}. Pass the leader's info to installSnapshot unchanged`,
    )
  const [index, term] = [readU64(data, offsets.index), readU64(data, offsets.term)]
  if (index !== info.index || term !== info.term)
    throw mismatch(`it was taken at index ${index} of term ${term}`)
  if (readU32(data, offsets.membership) !== checksumOf(info.membership))
    throw mismatch('its membership is missing or altered')
  return {
    index,
    term,
    time: readU64(data, offsets.time),
    revision: readU64(data, offsets.revision),
    configIndex: readU64(data, offsets.configIndex),
  }
}

function checksumOf(membership: Uint8Array | undefined): number {
  return membership ? crc32(membership, 0) : 0
}

function withHeader(time: number, bytes: number): Buffer {
  const data = Buffer.alloc(bytes)
  data[0] = marker
  data[1] = formatVersion
  writeU64(data, offsets.time, time)
  return data
}

/** Returns 0 for data that no applier has written. */
function versionOf(data: Uint8Array): number {
  return isUint8Array(data) && data[0] === marker ? (data[1] ?? 0) : 0
}

function hasHeader(data: Uint8Array, bytes: number): boolean {
  return versionOf(data) === formatVersion && data.length >= bytes
}

/**
 * Returns the error for data that this applier cannot read. Such data must not be skipped, or this replica
 * would diverge from one that can read it.
 */
function unknownFormatError(log: string, subject: string, method: string, data: Uint8Array): Error {
  if (!isUint8Array(data)) return invalidArgument('data', `a Uint8Array in ${subject}`, data)
  const version = versionOf(data)
  if (version > formatVersion) return new FormatVersionError(log, version, formatVersion, subject)
  const message = `Cannot use ${subject} with the Applier of log "${log}": it does not come from ${method}() of an Applier. Call that method, on every node and from the first entry on`
  return new InvalidArgumentError('data', message)
}
