/**
 * The recovery point record, which names the checkpoint to load and the journal position to replay from. It
 * is written at the start of every segment and after every checkpoint.
 */
import type { JournalPosition } from '../../journal/index.ts'
import type { AppliedState, StateFormat, StoredCounts } from '../core/values.ts'
import type { FileExtent } from './checkpoint-reader.ts'

/** Describes a checkpoint file. */
export interface Checkpoint {
  /** Format version. Absent in version 1. */
  readonly version?: number
  /** Sequence number in the file name, starting at 1. */
  readonly number: number
  /** Location of the page index, which is at the end of the file. */
  readonly index: FileExtent
  /** The last applied entry that the checkpoint includes. */
  readonly applied: AppliedState
  readonly counts: StoredCounts
}

export function checkpointFileBytes({ index }: Checkpoint): number {
  return index.offset + index.bytes
}

export interface RecoveryPoint {
  /** Settings fixed when the state machine was created. */
  readonly format: StateFormat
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

/** Returns `undefined` if the record is a batch. */
export function decodeRecoveryPoint(body: Uint8Array): RecoveryPoint | undefined {
  return body[0] === 0x7b ? (JSON.parse(Buffer.from(body).toString()) as RecoveryPoint) : undefined
}
