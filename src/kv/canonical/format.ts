/**
 * The canonical stream is a deterministic serialization of the state. Replicas at the same index produce
 * identical bytes, regardless of backend, batch boundaries or garbage collection. Expired rows are omitted.
 * Checksums are CRC-32 and integers are big-endian.
 *
 * Header: magic, u8 TTL flag (1 if enabled), u8 cluster ID length, cluster ID in UTF-8, u64 index, u64 term,
 * u64 clock, u32 rolling checksum, u32 header checksum.
 *
 * Block: u8 kind, u32 count, u32 payload length, payload, u32 block checksum. Blocks appear in this order:
 * 1. Rows, in strictly ascending key order. A block ends before the row that would take its payload over 1
 *    MiB.
 * 2. The membership, if any.
 * 3. The footer: u64 rows, u64 rows with a TTL, u64 key and value bytes, u32 checksum over the checksums of
 *    all preceding blocks. A stream without a footer is incomplete.
 */
export const magic: Uint8Array = Buffer.from('HFSTATE\x01', 'latin1')

export const blockKinds = ['rows', 'membership', 'footer'] as const
export type BlockKind = (typeof blockKinds)[number]

export const blockHeaderBytes = 9
export const checksumBytes = 4
export const maxRowsPayloadBytes: number = 1024 * 1024
/** Upper bound on any valid payload. It fits one row with the largest key and value. */
export const maxPayloadBytes: number = 9 * 1024 * 1024
export const footerBytes = 28
/** Size of the header fields after the cluster ID, including the header checksum. */
export const positionBytes = 32
