/**
 * What an applier adds to the bytes of a state machine. Integers are big-endian.
 *
 * ```text
 *   entry      u8 0xfc, u8 version, u64 time, 16 bytes ID of the proposal, the command
 *   snapshot   u8 0xfc, u8 version, u64 time, u64 revision, u64 index of the last config entry, the state
 * ```
 *
 * Neither UTF-8 nor CBOR can start with 0xfc, so a command that has bypassed the applier is refused. The position of a
 * snapshot is part of its data, so the checksum covers it and no transport can leave it out.
 */
import { randomBytes } from 'node:crypto'
import { isUint8Array } from 'node:util/types'
import { readU64, writeU64 } from '../base/codec/index.ts'
import { FormatVersionError, InvalidArgumentError } from '../base/index.ts'

const marker = 0xfc
const formatVersion = 1
const offsets = { time: 2, id: 10, revision: 10, configIndex: 18 } as const
export const headerBytes = 26

/** The part of an ID that is drawn at random. The other six bytes count the proposals. */
const originBytes = 10

/** Encodes the commands of one applier, and recognizes them in the log. */
export class Proposals {
  readonly #origin = randomBytes(originBytes)
  #count = 0

  encode(time: number, command: Uint8Array): { readonly id: string; readonly data: Uint8Array } {
    const data = withHeader(time, command.length)
    data.set(this.#origin, offsets.id)
    data.writeUIntBE(this.#count++, offsets.id + originBytes, 6)
    data.set(command, headerBytes)
    return { id: data.toString('hex', offsets.id, headerBytes), data }
  }

  /** Returns the ID of an entry, unless another applier has encoded it. */
  idOf(data: Uint8Array): string | undefined {
    for (let at = 0; at < originBytes; at++) if (data[offsets.id + at] !== this.#origin[at]) return undefined
    return Buffer.from(data.buffer, data.byteOffset).toString('hex', offsets.id, headerBytes)
  }
}

export function readEntryTime(log: string, index: number, data: Uint8Array): number {
  if (!hasHeader(data)) throw unknownFormatError(log, `entry ${index}`, 'encode', data)
  return readU64(data, offsets.time)
}

export interface SnapshotHeader {
  readonly time: number
  readonly revision: number
  /** The index of the last `config` entry that the snapshot covers, or 0. */
  readonly configIndex: number
}

export function encodeSnapshotHeader({ time, revision, configIndex }: SnapshotHeader): Uint8Array {
  const header = withHeader(time, 0)
  writeU64(header, offsets.revision, revision)
  writeU64(header, offsets.configIndex, configIndex)
  return header
}

export function decodeSnapshotHeader(log: string, id: string, data: Uint8Array): SnapshotHeader {
  if (!hasHeader(data)) throw unknownFormatError(log, `snapshot ${id}`, 'compact', data)
  return {
    time: readU64(data, offsets.time),
    revision: readU64(data, offsets.revision),
    configIndex: readU64(data, offsets.configIndex),
  }
}

function withHeader(time: number, contentBytes: number): Buffer {
  const data = Buffer.alloc(headerBytes + contentBytes)
  data[0] = marker
  data[1] = formatVersion
  writeU64(data, offsets.time, time)
  return data
}

function hasHeader(data: Uint8Array): boolean {
  return isUint8Array(data) && data.length >= headerBytes && data[0] === marker && data[1] === formatVersion
}

/** Skipping the data instead would make this replica diverge from one that can read it. */
function unknownFormatError(log: string, subject: string, method: string, data: Uint8Array): Error {
  const version = isUint8Array(data) && data[0] === marker ? (data[1] ?? 0) : 0
  if (version > formatVersion) return new FormatVersionError(log, version, formatVersion, subject)
  const message = `Cannot apply ${subject} of log "${log}": it does not come from ${method}() of an Applier. Use an Applier on every node, from the first entry on`
  return new InvalidArgumentError('storage', message)
}
