/**
 * The recovery point record, which names the checkpoint to load and the journal position to replay from. It
 * is written at the start of every segment and after every checkpoint.
 */
import { FormatVersionError } from '../../../base/index.ts'
import type { JournalPosition } from '../../../storage/journal/index.ts'

/** Format version of recovery points, batch records and checkpoint files. */
export const fileStateVersion = 5

/** Describes a checkpoint file. */
export interface Checkpoint {
  /** Sequence number in the file name, starting at 1. */
  readonly number: number
  /** Size of the file. */
  readonly bytes: number
  /** CRC-32 of its applied state, which distinguishes the file from any other valid checkpoint. */
  readonly appliedChecksum: number
}

export interface RecoveryPoint {
  readonly version: number
  readonly storeId: string
  readonly checkpoint?: Checkpoint
  /** Journal position at which replay starts. */
  readonly from: JournalPosition
}

/**
 * Encodes a recovery point as JSON. The leading `{` distinguishes it from a batch record, which starts with a
 * big-endian index and therefore with a zero byte.
 */
export function encodeRecoveryPoint(recoveryPoint: RecoveryPoint): Buffer {
  return Buffer.from(JSON.stringify(recoveryPoint))
}

/**
 * Returns `undefined` if the record is a batch.
 *
 * @throws {FormatVersionError} If the state has another format version.
 */
export function decodeRecoveryPoint(log: string, body: Uint8Array): RecoveryPoint | undefined {
  if (body[0] !== 0x7b) return undefined
  const point = JSON.parse(Buffer.from(body).toString()) as RecoveryPoint
  if (point.version === fileStateVersion) return point
  throw new FormatVersionError(log, point.version ?? 0, fileStateVersion, 'the state')
}
