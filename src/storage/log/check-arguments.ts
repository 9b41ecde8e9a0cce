/** Validates the arguments of the log's public methods, so that the layers below can trust them. */
import { types } from 'node:util'
import { checkFields, checkIndex, formatValue, InvalidArgumentError, isDetached } from '../../base/index.ts'
import { maxCommitBytes } from '../journal/index.ts'
import type { LogOp } from './log-store.ts'
import { detachedError, maxLogValueBytes, PackedEntries, tooLargeError } from './packed-entries.ts'
import { checkNotReserved } from './reserved-keys.ts'

/** Longest metadata key, in bytes of UTF-8. */
const maxMetaKeyBytes = 255

const opFields: Readonly<Record<LogOp['kind'], readonly string[]>> = {
  append: ['kind', 'entries'],
  replaceSuffix: ['kind', 'from', 'entries'],
  trim: ['kind', 'upTo'],
  setCompactedIndex: ['kind', 'index'],
  setMeta: ['kind', 'key', 'value'],
  deleteMeta: ['kind', 'key'],
}
const deferrableKinds: readonly string[] = ['trim', 'setCompactedIndex', 'setMeta', 'deleteMeta']

export function checkMetaKey(key: unknown): asserts key is string {
  const bytes = typeof key === 'string' ? Buffer.byteLength(key) : 0
  if (bytes >= 1 && bytes <= maxMetaKeyBytes && (key as string).isWellFormed()) return
  throw new InvalidArgumentError(
    'key',
    `Invalid metadata key ${formatValue(key)}: expected a string of 1 to ${maxMetaKeyBytes} bytes of UTF-8`,
  )
}

export function checkOps(ops: readonly LogOp[]): void {
  if (!Array.isArray(ops)) {
    throw new InvalidArgumentError('ops', `Invalid ops ${formatValue(ops)}: expected an array of operations`)
  }
  let bytes = 0
  // Avoid forEach, because it skips the holes of a sparse array.
  for (let position = 0; position < ops.length; position++) bytes += checkOp(ops[position] as LogOp)
  // A journal would refuse it too, but only after all of it has been copied.
  if (bytes > maxCommitBytes)
    throw new InvalidArgumentError(
      'ops',
      `Cannot write ${bytes} bytes in one commit: expected at most ${maxCommitBytes}. Split the commit`,
    )
}

export function checkDeferrable(ops: readonly LogOp[]): void {
  for (const { kind } of ops) {
    if (!deferrableKinds.includes(kind)) {
      throw new InvalidArgumentError(
        'ops',
        `Cannot defer "${kind}": entries must be durable when acknowledged. Use write() or writeSync()`,
      )
    }
  }
}

export function checkMaxBytes(maxBytes: unknown): void {
  if (typeof maxBytes === 'number' && maxBytes >= 0) return
  throw new InvalidArgumentError('maxBytes', `Invalid maxBytes ${String(maxBytes)}: expected a number >= 0`)
}

/** Returns the size of the entries that are yet to be copied. */
function checkOp(op: LogOp): number {
  let bytes = 0
  switch (op?.kind) {
    case 'append':
      bytes = checkEntries(op.entries)
      break
    case 'replaceSuffix':
      checkIndex('from', op.from)
      bytes = checkEntries(op.entries)
      break
    case 'trim':
      checkIndex('upTo', op.upTo)
      break
    case 'setCompactedIndex':
      checkIndex('index', op.index)
      break
    case 'setMeta':
      checkMetaKey(op.key)
      checkNotReserved(op)
      checkValue('value', op.value)
      break
    case 'deleteMeta':
      checkMetaKey(op.key)
      checkNotReserved(op)
      break
    default:
      throw new InvalidArgumentError(
        'ops',
        `Invalid operation kind ${formatValue((op as { kind?: unknown } | undefined)?.kind ?? op)}: expected one of ${Object.keys(opFields).join(', ')}`,
      )
  }
  checkFields('ops', op, opFields[op.kind])
  return bytes
}

function checkEntries(entries: unknown): number {
  // Only Raft and Paxos storage can pack entries, and they have validated them.
  if (entries instanceof PackedEntries) return 0
  if (!Array.isArray(entries)) {
    throw new InvalidArgumentError(
      'entries',
      `Invalid entries ${formatValue(entries)}: expected an array of Uint8Arrays`,
    )
  }
  let bytes = 0
  // Avoid forEach, because it skips the holes of a sparse array.
  for (let position = 0; position < entries.length; position++) {
    const entry = entries[position]
    // Format the argument name only on the slow path, because that costs more than the check.
    if (!passesFastCheck(entry)) checkValue(`entries[${position}]`, entry)
    bytes += entry.length
  }
  return bytes
}

/** Accepts common values quickly. Others may still be valid, and need {@link checkValue}. */
function passesFastCheck(value: unknown): boolean {
  return value instanceof Uint8Array && value.length > 0 && value.length <= maxLogValueBytes
}

function checkValue(argument: string, value: unknown): void {
  // Avoid instanceof, because it rejects arrays from other realms.
  if (!types.isUint8Array(value)) {
    throw new InvalidArgumentError(
      argument,
      `Invalid ${argument} ${formatValue(value)}: expected a Uint8Array`,
    )
  }
  if (value.length === 0 && isDetached(value)) throw detachedError(argument)
  if (value.length > maxLogValueBytes) throw tooLargeError(argument, value.length)
}
