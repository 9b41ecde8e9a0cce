/** Validates the arguments of the log's public methods, so that the layers below can trust them. */
import { checkBytes, checkFields, checkIndex, formatValue, InvalidArgumentError } from '../../base/index.ts'
import type { LogOp } from './log-store.ts'
import { maxLogValueBytes, PackedEntries, tooLargeError } from './packed-entries.ts'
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
  // Avoid forEach, because it skips the holes of a sparse array.
  for (let position = 0; position < ops.length; position++) checkOp(ops[position] as LogOp)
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
  throw new InvalidArgumentError(
    'maxBytes',
    `Invalid maxBytes ${formatValue(maxBytes)}: expected a number >= 0`,
  )
}

function checkOp(op: LogOp): void {
  switch (op?.kind) {
    case 'append':
      checkEntries(op.entries)
      break
    case 'replaceSuffix':
      checkIndex('from', op.from)
      checkEntries(op.entries)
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
}

function checkEntries(entries: unknown): void {
  // Only Raft and Paxos storage can pack entries, and they have validated them.
  if (entries instanceof PackedEntries) return
  if (!Array.isArray(entries)) {
    throw new InvalidArgumentError(
      'entries',
      `Invalid entries ${formatValue(entries)}: expected an array of Uint8Arrays`,
    )
  }
  // Avoid forEach, because it skips the holes of a sparse array.
  for (let position = 0; position < entries.length; position++) {
    const entry = entries[position]
    // Format the argument name only on the slow path, because that costs more than the check.
    if (!passesFastCheck(entry)) checkValue(`entries[${position}]`, entry)
  }
}

/** Accepts common values quickly. Others may still be valid, and need {@link checkValue}. */
function passesFastCheck(value: unknown): boolean {
  return value instanceof Uint8Array && value.length > 0 && value.length <= maxLogValueBytes
}

function checkValue(argument: string, value: unknown): void {
  checkBytes(argument, value)
  if (value.length > maxLogValueBytes) throw tooLargeError(argument, value.length)
}
