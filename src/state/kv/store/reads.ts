/** Point reads and range scans. They skip the rows that are expired at `time`, and return bytes that the caller owns. */
import { compareBytes } from '../../../base/codec/index.ts'
import {
  checkBoolean,
  checkBytes,
  checkOptions,
  formatValue,
  InvalidArgumentError,
} from '../../../base/index.ts'
import type { RowRange, StateReader } from '../backend.ts'
import { maxKeyBytes } from '../commands/limits.ts'
import { isVisible, type Row } from '../commands/values.ts'
import type { GetMultiResult, ReadValue, ScanOptions, ScanResult } from '../types.ts'
import type { VisibleState } from './visible-state.ts'

const defaultPageBytes = 4 * 1024 * 1024
const bytesPerRead = 1024 * 1024

/** @throws {InvalidArgumentError} If `limit` is not a positive safe integer. */
export function checkLimit(limit: unknown, argument = 'limit'): asserts limit is number {
  if (Number.isSafeInteger(limit) && (limit as number) >= 1) return
  throw new InvalidArgumentError(
    argument,
    `Invalid ${argument} ${formatValue(limit)}: expected a positive integer`,
  )
}

export function readValue(state: StateReader, time: number, key: Uint8Array): ReadValue | undefined {
  checkBytes('key', key)
  const row = storedRow(state, key)
  return row !== undefined && isVisible(row, time) ? toReadValue(row) : undefined
}

/** Returns the stored row, even if it has expired. Keys of invalid length never reach the backend. */
export function storedRow(state: StateReader, key: Uint8Array): Row | undefined {
  return key.length === 0 || key.length > maxKeyBytes ? undefined : state.row(key)
}

export function readMany(state: StateReader, time: number, keys: readonly Uint8Array[]): GetMultiResult {
  if (!Array.isArray(keys)) {
    throw new InvalidArgumentError(
      'keys',
      `Invalid keys ${formatValue(keys)}: expected an array of Uint8Arrays`,
    )
  }
  return { values: Array.from(keys, (key) => readValue(state, time, key)), at: state.applied }
}

export function scanState(state: VisibleState, time: number, options: ScanOptions): ScanResult {
  checkOptions(options, ['limit', 'maxBytes', 'gte', 'lt', 'prefix', 'reverse'])
  checkLimit(options.limit)
  const { limit, maxBytes = defaultPageBytes, reverse = false } = options
  checkLimit(maxBytes, 'maxBytes')
  checkBoolean('reverse', reverse)
  const items: [Buffer, ReadValue][] = []
  let bytes = 0
  let next: Uint8Array | undefined
  const firstRead = { rows: limit + 1, bytes: bytesPerRead }
  for (const row of state.rows({ ...toRowRange(options), reverse }, firstRead, time)) {
    bytes += row.key.length + row.value.length
    if (items.length === limit || (bytes > maxBytes && items.length > 0)) {
      const last = items.at(-1)?.[0] ?? row.key
      next = reverse ? last : row.key
      break
    }
    items.push([asBuffer(row.key), toReadValue(row)])
  }
  return { items, at: state.applied, ...(next === undefined ? {} : { next: asBuffer(new Uint8Array(next)) }) }
}

export function toReadValue({ value, createRevision, modRevision, expireAt }: Row): ReadValue {
  const read = { value: asBuffer(value), createRevision, modRevision }
  return expireAt === undefined ? read : { ...read, expireAt }
}

/** Wraps bytes that the caller will own, without copying them. */
export function asBuffer({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length)
}

function toRowRange({ gte, lt, prefix }: ScanOptions): RowRange {
  if (gte !== undefined) checkBytes('gte', gte)
  if (lt !== undefined) checkBytes('lt', lt)
  if (prefix === undefined) return { from: gte, to: lt }
  checkBytes('prefix', prefix)
  return { from: maxKey(gte, prefix), to: minKey(lt, prefixUpperBound(prefix)) }
}

function maxKey(left: Uint8Array | undefined, right: Uint8Array): Uint8Array {
  return left === undefined || compareBytes(left, right) < 0 ? right : left
}

function minKey(left: Uint8Array | undefined, right: Uint8Array | undefined): Uint8Array | undefined {
  if (left === undefined || right === undefined) return left ?? right
  return compareBytes(left, right) < 0 ? left : right
}

/** Returns the exclusive upper bound of the keys that start with `prefix`, or `undefined` if unbounded. */
function prefixUpperBound(prefix: Uint8Array): Uint8Array | undefined {
  const end = prefix.findLastIndex((byte) => byte !== 0xff)
  if (end === -1) return undefined
  const after = new Uint8Array(prefix.subarray(0, end + 1))
  after[end] = (after[end] ?? 0) + 1
  return after
}
