/**
 * Format of a shared journal's record bodies. Each is a label, followed by a part of a commit in the format of a single
 * log (see `entry-records.ts`). Integers are little-endian.
 *
 *     u32  kind of record: an index into `recordKinds`
 *     u48  log ID
 *     u48  generation of the entries
 */
import type { SegmentBytes } from '../../journal/index.ts'

export const labelBytes = 16
export const counterBytes = 6

/**
 * - `write`: changes the log. The first record of the commit has the change.
 * - `copy`: repeats entries of an older record, and changes nothing.
 * - `create`: has the log's name in the place of a change.
 * - `remove`: has neither a change nor entries.
 */
const recordKinds = ['write', 'copy', 'create', 'remove'] as const

/** Says whose entries a record holds. Together with an index, it identifies one value forever. */
export interface Owner {
  readonly logId: number
  readonly generation: number
}

export interface Label extends Owner {
  readonly kind: (typeof recordKinds)[number]
}

export function writeLabel({ bytes }: SegmentBytes, at: number, { kind, logId, generation }: Label): void {
  bytes.writeUInt32LE(recordKinds.indexOf(kind), at)
  bytes.writeUIntLE(logId, at + 4, counterBytes)
  bytes.writeUIntLE(generation, at + 4 + counterBytes, counterBytes)
}

export function readLabel(body: Buffer): Label {
  return {
    kind: recordKinds[body.readUInt32LE(0)] as Label['kind'],
    logId: body.readUIntLE(4, counterBytes),
    generation: body.readUIntLE(4 + counterBytes, counterBytes),
  }
}
