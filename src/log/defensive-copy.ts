/** Defensive copies, so that the log and its caller never share a buffer. */
import type { DeferrableOp } from './log-store.ts'

export function copyOptionalBytes(bytes: Uint8Array | undefined): Uint8Array | undefined {
  return bytes && new Uint8Array(bytes)
}

/** Copies the operation's value, because the caller may reuse its buffer while the operation is deferred. */
export function copyOp(op: DeferrableOp): DeferrableOp {
  return op.kind === 'setMeta' ? { ...op, value: new Uint8Array(op.value) } : op
}
