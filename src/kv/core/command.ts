/** Key-value commands and their encoding in the log. See `docs/state-machine-format.md`. */
import { checkIndex, checkObject, formatValue, InvalidArgumentError } from '../../base/index.ts'
import { type Codec, readU32, readU64, writeU32, writeU64 } from '../../codec/index.ts'
import { UndecodableEntryError } from '../errors.ts'

export type Command =
  /** Modifies no key. A timestamped no-op advances the clock, which lets keys expire. */
  | { readonly kind: 'noop' }
  /** Sets a key. Without `ttlMs`, any previous TTL is cleared and the key never expires. */
  | {
      readonly kind: 'put'
      readonly key: Uint8Array
      readonly value: Uint8Array
      readonly ttlMs?: number | undefined
    }
  | { readonly kind: 'delete'; readonly key: Uint8Array }
  /** Sets a key if its value equals `expected`. With `expected: null`, the key must not exist. */
  | {
      readonly kind: 'cas'
      readonly key: Uint8Array
      readonly expected: Uint8Array | null
      readonly value: Uint8Array
      readonly ttlMs?: number | undefined
    }
  /** Sets a new TTL on an existing key without changing its value or `modIndex`. */
  | { readonly kind: 'touch'; readonly key: Uint8Array; readonly ttlMs: number }
  | { readonly kind: 'config'; readonly membership: Uint8Array }

export const commandKinds = ['noop', 'put', 'delete', 'cas', 'touch', 'config'] as const

/** A command with the timestamp assigned by its proposer. */
export interface TimedCommand {
  readonly command: Command
  /** Timestamp from the leader's `ClusterClock`, in milliseconds. If absent, the clock does not advance. */
  readonly time?: number | undefined
}

const commandVersion = 1
const headerBytes = 3
const flags = { time: 1, ttl: 2, expected: 4 } as const
const allowedFlags: Readonly<Record<Command['kind'], number>> = {
  noop: flags.time,
  put: flags.time | flags.ttl,
  delete: flags.time,
  cas: flags.time | flags.ttl | flags.expected,
  touch: flags.time | flags.ttl,
  config: flags.time,
}

/**
 * Encodes a command for the log. Key, value and TTL limits are not checked here: a command that exceeds them
 * produces the same result code on every replica when it is applied.
 *
 * @throws {InvalidArgumentError} If the command is malformed, or `time` or `ttlMs` is not a non-negative safe
 *   integer.
 */
export function encodeCommand(timed: TimedCommand): Uint8Array {
  checkObject('command', timed, '{ command, time? }')
  const { command, time } = timed
  checkCommand(command)
  if (time !== undefined) checkIndex('time', time)
  const { ttlMs, key, expected, rest } = toFields(command)
  if (ttlMs !== undefined) checkIndex('ttlMs', ttlMs)
  const numbersBytes = (time === undefined ? 0 : 8) + (ttlMs === undefined ? 0 : 8)
  const bytes = Buffer.allocUnsafe(
    headerBytes + numbersBytes + sizedBytes(key) + sizedBytes(expected) + (rest?.length ?? 0),
  )
  bytes[0] = commandVersion
  bytes[1] = commandKinds.indexOf(command.kind) + 1
  bytes[2] =
    (time === undefined ? 0 : flags.time) |
    (ttlMs === undefined ? 0 : flags.ttl) |
    (expected == null ? 0 : flags.expected)
  if (time !== undefined) writeU64(bytes, headerBytes, time)
  if (ttlMs !== undefined) writeU64(bytes, headerBytes + numbersBytes - 8, ttlMs)
  const offset = writeSized(bytes, writeSized(bytes, headerBytes + numbersBytes, key), expected)
  if (rest !== undefined) bytes.set(rest, offset)
  return bytes
}

/**
 * Decodes the output of {@link encodeCommand}. The returned keys and values are views into `bytes`.
 *
 * @throws {UndecodableEntryError} `unsupported` if a newer version of Holdfast wrote the command, or
 *   `undecodable` if it is malformed.
 */
export function decodeCommand(bytes: Uint8Array): TimedCommand {
  const reader = new CommandReader(bytes)
  const version = reader.u8()
  const kind = commandKinds[reader.u8() - 1]
  const flagBits = reader.u8()
  if (version > commandVersion)
    throw unsupported(`unsupported format version ${version}, expected ${commandVersion}`)
  if (version === 0) throw undecodable(`invalid format version 0, expected ${commandVersion}`)
  if (kind === undefined) throw unsupported(`unknown command kind ${bytes[1]}`)
  if ((flagBits & ~allowedFlags[kind]) !== 0)
    throw undecodable(`invalid flags ${flagBits} for a ${kind} command`)
  const time = (flagBits & flags.time) === 0 ? undefined : reader.u64()
  const ttlMs = (flagBits & flags.ttl) === 0 ? undefined : reader.u64()
  const command = decodeBody(kind, reader, { ttlMs, hasExpected: (flagBits & flags.expected) !== 0 })
  return time === undefined ? { command } : { command, time }
}

/** Codec for a log that contains only key-value commands. */
export const commandCodec: Codec<TimedCommand> = { encode: encodeCommand, decode: decodeCommand }

function decodeBody(
  kind: Command['kind'],
  reader: CommandReader,
  { ttlMs, hasExpected }: { readonly ttlMs: number | undefined; readonly hasExpected: boolean },
): Command {
  switch (kind) {
    case 'noop':
      return reader.end({ kind })
    case 'put': {
      const key = reader.sized()
      return withTtl({ kind, key, value: reader.rest() }, ttlMs)
    }
    case 'delete':
      return reader.end({ kind, key: reader.sized() })
    case 'cas': {
      const key = reader.sized()
      const expected = hasExpected ? reader.sized() : null
      return withTtl({ kind, key, expected, value: reader.rest() }, ttlMs)
    }
    case 'touch':
      if (ttlMs === undefined) throw undecodable('touch command has no TTL')
      return reader.end({ kind, key: reader.sized(), ttlMs })
    case 'config':
      return { kind, membership: reader.rest() }
    default:
      return kind satisfies never
  }
}

function withTtl<T extends Command>(command: T, ttlMs: number | undefined): T {
  return ttlMs === undefined ? command : Object.assign(command, { ttlMs })
}

/**
 * Validates the shape of a command, but not its size or TTL limits.
 *
 * @throws {InvalidArgumentError} If the kind is unknown, or a field is missing or has the wrong type.
 */
export function checkCommand(command: unknown): asserts command is Command {
  const kind = (command as Command | undefined)?.kind
  const fields = command as Readonly<Record<string, unknown>>
  switch (kind) {
    case 'noop':
      return
    case 'put':
      checkFields(fields, ['key', 'value'])
      return
    case 'delete':
      checkFields(fields, ['key'])
      return
    case 'cas':
      if (fields['expected'] !== null) checkFields(fields, ['expected'])
      checkFields(fields, ['key', 'value'])
      return
    case 'touch':
      if (fields['ttlMs'] === undefined) throw invalidField('ttlMs', undefined, 'a number')
      checkFields(fields, ['key'])
      return
    case 'config':
      checkFields(fields, ['membership'])
      return
    default:
      throw invalidField('kind', kind satisfies undefined, `one of ${commandKinds.join(', ')}`)
  }
}

function checkFields(fields: Readonly<Record<string, unknown>>, names: readonly string[]): void {
  for (const name of names) {
    if (!(fields[name] instanceof Uint8Array)) throw invalidField(name, fields[name], 'a Uint8Array')
  }
  const { ttlMs } = fields
  if (ttlMs !== undefined && typeof ttlMs !== 'number') throw invalidField('ttlMs', ttlMs, 'a number')
}

function invalidField(field: string, actual: unknown, expected: string): InvalidArgumentError {
  return new InvalidArgumentError(
    'command',
    `Invalid command ${field} ${formatValue(actual)}: expected ${expected}`,
  )
}

interface CommandFields {
  readonly ttlMs?: number | undefined
  readonly key?: Uint8Array
  readonly expected?: Uint8Array | null
  readonly rest?: Uint8Array
}

function toFields(command: Command): CommandFields {
  switch (command.kind) {
    case 'noop':
      return {}
    case 'put':
      return { ttlMs: command.ttlMs, key: command.key, rest: command.value }
    case 'cas':
      return { ttlMs: command.ttlMs, key: command.key, expected: command.expected, rest: command.value }
    case 'delete':
    case 'touch':
      return command
    case 'config':
      return { rest: command.membership }
    default:
      return command satisfies never
  }
}

/** Returns the number of bytes that {@link writeSized} writes. */
function sizedBytes(field: Uint8Array | null | undefined): number {
  return field == null ? 0 : 4 + field.length
}

/** Writes a length-prefixed field, if present, and returns the end offset. */
function writeSized(bytes: Uint8Array, offset: number, field: Uint8Array | null | undefined): number {
  if (field == null) return offset
  writeU32(bytes, offset, field.length)
  bytes.set(field, offset + 4)
  return offset + 4 + field.length
}

class CommandReader {
  readonly #bytes: Uint8Array
  #offset = 0

  constructor(bytes: Uint8Array) {
    if (bytes.length < headerBytes)
      throw undecodable(`command has ${bytes.length} bytes, expected at least ${headerBytes}`)
    this.#bytes = bytes
  }

  u8(): number {
    return this.#bytes[this.#take(1)] ?? 0
  }

  u64(): number {
    const value = readU64(this.#bytes, this.#take(8))
    if (!Number.isSafeInteger(value)) throw undecodable('integer exceeds 2^53 - 1')
    return value
  }

  sized(): Uint8Array {
    const length = readU32(this.#bytes, this.#take(4))
    const from = this.#take(length)
    return this.#bytes.subarray(from, from + length)
  }

  rest(): Uint8Array {
    return this.#bytes.subarray(this.#offset)
  }

  end<T>(command: T): T {
    const remaining = this.#bytes.length - this.#offset
    if (remaining > 0) throw undecodable(`${remaining} unexpected trailing bytes`)
    return command
  }

  #take(count: number): number {
    const from = this.#offset
    if (from + count > this.#bytes.length) throw undecodable('command is truncated')
    this.#offset = from + count
    return from
  }
}

function undecodable(detail: string): UndecodableEntryError {
  return new UndecodableEntryError('undecodable', undefined, detail)
}

function unsupported(detail: string): UndecodableEntryError {
  return new UndecodableEntryError('unsupported', undefined, detail)
}
