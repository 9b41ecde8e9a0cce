/** Key-value commands and their encoding in the log. See `src/state/kv/README.md`. */
import { isUint8Array } from 'node:util/types'
import { type Codec, privateSlab, readU32, readU64, writeU32, writeU64 } from '../../../base/codec/index.ts'
import {
  checkBytes,
  checkIndex,
  findUnknownField,
  formatValue,
  InvalidArgumentError,
} from '../../../base/index.ts'

/** An operation on the key-value store, as carried by the log. */
export type Command =
  /** Modifies no key, but takes a revision. */
  | { readonly kind: 'noop' }
  /** Sets a key. Without `ttlMs`, any previous TTL is cleared and the key never expires. */
  | {
      readonly kind: 'put'
      readonly key: Uint8Array
      readonly value: Uint8Array
      readonly ttlMs?: number | undefined
    }
  /** Deletes a key. With `expected`, it must have that value. */
  | { readonly kind: 'delete'; readonly key: Uint8Array; readonly expected?: Uint8Array | undefined }
  /** Sets a key if its value equals `expected`. With `expected: null`, the key must not exist. */
  | {
      readonly kind: 'cas'
      readonly key: Uint8Array
      readonly expected: Uint8Array | null
      readonly value: Uint8Array
      readonly ttlMs?: number | undefined
    }
  /**
   * Sets a new TTL without changing the value or `modRevision`. With `expected`, the key must have that
   * value.
   */
  | {
      readonly kind: 'touch'
      readonly key: Uint8Array
      readonly ttlMs: number
      readonly expected?: Uint8Array | undefined
    }
  /**
   * Limits the total size of the live keys and values, or removes the limit if `quotaBytes` is 0. A write that
   * would grow the state beyond it has the result `QUOTA_EXCEEDED`.
   */
  | { readonly kind: 'quota'; readonly quotaBytes: number }
  /** Stands for committed bytes that are not a command. It has no effect and cannot be encoded. */
  | { readonly kind: 'malformed' }

/** A view of any command that has passed {@link checkCommand}. */
export interface CommandFields {
  kind: Command['kind']
  key?: Uint8Array | undefined
  expected?: Uint8Array | null | undefined
  value?: Uint8Array | undefined
  ttlMs?: number | undefined
  quotaBytes?: number | undefined
}

const commandVersion = 1
const headerBytes = 3
const kinds: readonly Command['kind'][] = ['noop', 'put', 'delete', 'cas', 'touch', 'quota']
/** Fields in encoding order. Bit N of the flags byte is set if field N is present. */
const fieldNames = ['ttlMs', 'key', 'expected', 'value', 'quotaBytes'] as const
const propertyNames = ['kind', ...fieldNames]

type FieldName = (typeof fieldNames)[number]
type Shape = Partial<Record<FieldName, 'required' | 'optional' | 'nullable'>>

const shapes = new Map<unknown, Shape>([
  ['noop', {}],
  ['put', { key: 'required', value: 'required', ttlMs: 'optional' }],
  ['delete', { key: 'required', expected: 'optional' }],
  ['cas', { key: 'required', expected: 'nullable', value: 'required', ttlMs: 'optional' }],
  ['touch', { key: 'required', expected: 'optional', ttlMs: 'required' }],
  ['quota', { quotaBytes: 'required' }],
  ['malformed', {}],
])

function isNumberField(name: FieldName): name is 'ttlMs' | 'quotaBytes' {
  return name === 'ttlMs' || name === 'quotaBytes'
}

/**
 * Validates the shape of a command, but not its size or TTL limits.
 *
 * @throws {InvalidArgumentError} If the kind is unknown, or a field is unknown, missing, misplaced or of the
 *   wrong type.
 */
function checkCommand(command: CommandFields): asserts command is Command {
  const shape = shapes.get(command?.kind)
  if (shape === undefined) throw invalidKind(command?.kind)
  for (const name of fieldNames) checkField(command, name, shape[name])
  const unknown = findUnknownField(command, propertyNames)
  if (unknown !== undefined) throw invalid(`${command.kind} does not accept ${formatValue(unknown)}`)
  const { quotaBytes = 0 } = command
  if (!Number.isSafeInteger(quotaBytes) || quotaBytes < 0)
    throw invalid(`quotaBytes must be a non-negative safe integer, got ${quotaBytes}`)
}

/** Validates a command like {@link checkCommand}, and returns a copy that shares no bytes with it. */
export function copyCommand(command: Command): Command {
  checkCommand(command)
  const { kind, key, expected, value, ttlMs, quotaBytes }: CommandFields = command
  const copy = (bytes: CommandFields['expected']) => bytes && privateSlab.copy(bytes)
  return { kind, key: copy(key), expected: copy(expected), value: copy(value), ttlMs, quotaBytes } as Command
}

function checkField(command: CommandFields, name: FieldName, rule: Shape[FieldName]): void {
  const field = command[name]
  if (field === undefined && (rule === undefined || rule === 'optional')) return
  if (field === null && rule === 'nullable') return
  if (rule === undefined) throw invalid(`${command.kind} does not accept ${name}`)
  if (isUint8Array(field)) checkBytes(name, field)
  if (isNumberField(name) ? typeof field === 'number' : isUint8Array(field)) return
  throw invalid(
    `${name} must be a ${isNumberField(name) ? 'number' : 'Uint8Array'}, got ${formatValue(field)}`,
  )
}

/**
 * Encodes a command for the log. Key, value and TTL limits are not checked here: a command that exceeds them
 * produces the same result code on every replica when it is applied.
 *
 * @throws {InvalidArgumentError} If the command is malformed, or `ttlMs` is not a non-negative safe integer.
 */
export function encodeCommand(command: Command): Uint8Array {
  checkCommand(command)
  if (command.kind === 'malformed') throw invalidKind(command.kind)
  const fields = fieldNames.map((name) => (command as CommandFields)[name])
  // Not from Node's pool, because the caller owns the result. Every byte is written below.
  const bytes = Buffer.allocUnsafeSlow(
    fields.reduce<number>((sum, field) => sum + fieldBytes(field), headerBytes),
  )
  let flags = 0
  let offset = headerBytes
  for (const [bit, field] of fields.entries()) {
    if (field == null) continue
    if (typeof field === 'number') {
      checkIndex('ttlMs', field)
      writeU64(bytes, offset, field)
    } else {
      writeU32(bytes, offset, field.length)
      bytes.set(field, offset + 4)
    }
    flags |= 1 << bit
    offset += fieldBytes(field)
  }
  bytes.set([commandVersion, kinds.indexOf(command.kind) + 1, flags])
  return bytes
}

function fieldBytes(field: CommandFields[FieldName]): number {
  if (field == null) return 0
  return typeof field === 'number' ? 8 : 4 + field.length
}

/**
 * Decodes the output of {@link encodeCommand}. Each returned key and value has memory of its own.
 *
 * @throws {InvalidArgumentError} If the bytes are not a command.
 */
export function decodeCommand(bytes: Uint8Array): Command {
  const kind = kinds[(bytes[1] ?? 0) - 1]
  const flags = bytes[2] ?? 0
  if (bytes[0] !== commandVersion || kind === undefined || flags >> fieldNames.length !== 0)
    throw invalid('its header is unknown')
  const command: CommandFields = kind === 'cas' ? { kind, expected: null } : { kind }
  let offset = headerBytes
  for (const [bit, name] of fieldNames.entries()) {
    if ((flags & (1 << bit)) === 0) continue
    const from = offset
    offset += isNumberField(name) ? 8 : 4
    if (offset > bytes.length) break
    if (isNumberField(name)) command[name] = readU64(bytes, from)
    else {
      offset += readU32(bytes, from)
      // The `slice` of a Buffer would not copy.
      command[name] = Uint8Array.prototype.slice.call(bytes, from + 4, offset)
    }
  }
  if (offset !== bytes.length) throw invalid(`it has ${bytes.length} bytes, expected ${offset}`)
  checkCommand(command)
  return command
}

/** @throws {InvalidArgumentError} If the command sets a TTL. */
export function checkNoTtl(command: CommandFields): void {
  if (command?.ttlMs !== undefined) throw invalid('TTLs are disabled. Omit ttlMs, or set isTtlEnabled')
}

/**
 * Creates the codec for the commands in a log. Decoding never fails, because one bad entry would otherwise stop
 * every node at every start. A new kind of command therefore requires a new machine version.
 */
export function createCommandCodec(isTtlEnabled: boolean): Codec<Command> {
  return {
    encode(command) {
      if (!isTtlEnabled) checkNoTtl(command)
      return encodeCommand(command)
    },
    decode(bytes) {
      try {
        return decodeCommand(bytes)
      } catch (error) {
        if (error instanceof InvalidArgumentError) return { kind: 'malformed' }
        throw error
      }
    },
  }
}

function invalidKind(kind: unknown): InvalidArgumentError {
  return invalid(`kind must be one of ${kinds.join(', ')}, got ${formatValue(kind)}`)
}

function invalid(detail: string): InvalidArgumentError {
  return new InvalidArgumentError('command', `Invalid command: ${detail}`)
}
