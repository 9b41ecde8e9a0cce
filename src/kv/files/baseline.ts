/**
 * What the state is made of: a checkpoint, or none, and what was done after a place in the journal. The first record of each segment says
 * so, and another record whenever it changes.
 */
import type { JournalPlace } from '../../journal/index.ts'
import type { AppliedState, StateFormat, StoredCounts } from '../core/values.ts'
import type { FilePart } from './checkpoint-reader.ts'

/** A checkpoint's file. */
export interface Checkpoint {
  /** Of its format. Default 1. */
  readonly version?: number
  /** In its name: from 1. */
  readonly number: number
  /** The part that says where all others are, and their checksums. It is the last. */
  readonly index: FilePart
  /** What was applied by then. */
  readonly applied: AppliedState
  readonly counts: StoredCounts
}

export function bytesOf({ index }: Checkpoint): number {
  return index.offset + index.bytes
}

export interface Baseline {
  /** What the state machine was created with, and keeps. */
  readonly format: StateFormat
  readonly checkpoint?: Checkpoint
  /** Batches before it are not needed. */
  readonly from: JournalPlace
}

/** As JSON, so that its first byte is a brace. That of a batch is 0: it begins with an index. */
export function encodeBaseline(baseline: Baseline): Buffer {
  return Buffer.from(JSON.stringify(baseline))
}

/** `undefined` when the record is another. */
export function decodeBaseline(body: Uint8Array): Baseline | undefined {
  return body[0] === 0x7b ? (JSON.parse(Buffer.from(body).toString()) as Baseline) : undefined
}
