/**
 * Holdfast's own metadata. Its keys share a prefix that applications cannot write, so whatever is stored there is
 * a fact that the engines and the tools can rely on.
 */
import { formatValue, InvalidArgumentError, type Protocol } from '../../base/index.ts'
import type { DeleteMetaOp, LogStore, SetMetaOp } from './log-store.ts'

export const reservedPrefix = 'holdfast.'
export type ReservedKey = `${typeof reservedPrefix}${string}`

/** The storage classes: `RaftStorage`, `PaxosStorage` and `Acceptor`. */
export type EngineKind = Protocol | 'acceptor'

/** Holds the kind of the storage that has written the log, in UTF-8. A plain log has none. */
export const kindKey: ReservedKey = 'holdfast.kind'

/**
 * Marks an operation as Holdfast's own. The mark is a property of the operation, so that it survives if a
 * wrapper around the log copies the operation.
 */
const permit = Symbol.for('holdfast.reserved-write')

/** Returns the operation that sets a reserved key, or deletes it if `value` is `undefined`. */
export function writeReserved(key: ReservedKey, value: Uint8Array | undefined): SetMetaOp | DeleteMetaOp {
  const op =
    value === undefined
      ? ({ kind: 'deleteMeta', key, [permit]: true } as const)
      : ({ kind: 'setMeta', key, value, [permit]: true } as const)
  return op
}

/** @throws {InvalidArgumentError} If `op` changes a reserved key, but is not from {@link writeReserved}. */
export function checkNotReserved(op: SetMetaOp | DeleteMetaOp): void {
  if (!op.key.startsWith(reservedPrefix) || permit in op) return
  throw new InvalidArgumentError(
    'key',
    `Cannot write the metadata key ${formatValue(op.key)}: the prefix "${reservedPrefix}" is reserved. Choose another name`,
  )
}

export function recordKind(kind: EngineKind): SetMetaOp | DeleteMetaOp {
  return writeReserved(kindKey, Buffer.from(kind))
}

/** Returns `undefined` for a plain log. A later version may have recorded a kind that this one does not know. */
export function readKind(log: LogStore): string | undefined {
  const bytes = log.getMeta(kindKey)
  return bytes && Buffer.from(bytes).toString()
}
