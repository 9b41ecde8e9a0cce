/**
 * The canonical stream is a deterministic serialization of the state. Replicas at the same index produce
 * identical bytes, regardless of backend, batch boundaries or garbage collection. Expired rows are omitted.
 * Checksums are CRC-32 and integers are big-endian.
 *
 * Header: magic, u8 version, the applied state (see `encodeApplied`), u32 checksum of the applied state.
 *
 * Block: u8 kind, u32 count, u32 payload length, payload, u32 block checksum. Blocks appear in this order:
 * 1. Rows, in strictly ascending key order. A block ends before the row that would take it over 1 MiB.
 * 2. The footer: the totals (see `encodeCounts`), and a u32 checksum over the checksums of all preceding
 *    blocks. A stream without a footer is incomplete.
 */
export const imageMagic = 'HFSTATE'
export const imageVersion = 3

export const blockKinds = ['rows', 'footer'] as const
export type BlockKind = (typeof blockKinds)[number]

export const blockHeaderBytes = 9
export const checksumBytes = 4
export const maxRowsPayloadBytes: number = 1024 * 1024
/** Upper bound on any valid payload. It fits one row with the largest key and value. */
export const maxPayloadBytes: number = 9 * 1024 * 1024
