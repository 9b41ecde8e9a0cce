import { expect, test } from 'vitest'
import { packedValueLength, packRow, unpackRow } from '../../../src/state/kv/commands/packed-row.ts'
import type { Row } from '../../../src/state/kv/commands/values.ts'

/** Returns `length` bytes that cycle through all 256 values. */
function bytes(length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, index) => index + length)
}

function createRow(valueBytes: number, rest: Partial<Row> = {}): Row {
  return {
    key: bytes(256),
    value: bytes(valueBytes),
    createRevision: 1,
    modRevision: 2,
    expireAt: undefined,
    ...rest,
  }
}

function keyString({ key }: Row): string {
  return Buffer.from(key).toString('latin1')
}

const maxInteger = Number.MAX_SAFE_INTEGER
const rows = [
  createRow(0),
  createRow(128, { key: bytes(1) }),
  createRow(512, { key: bytes(1024), expireAt: 1 }),
  createRow(513),
  createRow(2_000, { createRevision: maxInteger - 1, modRevision: maxInteger, expireAt: maxInteger }),
]

test.each(rows)('round-trips a row into independent buffers', (row) => {
  const packed = packRow({ ...row, value: Buffer.from(row.value) })
  const [first, second] = [unpackRow(keyString(row), packed), unpackRow(keyString(row), packed)]
  expect(first).toStrictEqual(row)
  second.key.fill(0)
  second.value.fill(0)
  expect(first).toStrictEqual(row)
  expect(unpackRow(keyString(row), packed)).toStrictEqual(row)
  expect(packedValueLength(packed)).toBe(row.value.length)
})

test('packs a row with a short value as a string', () => {
  expect([0, 128, 512].map((length) => typeof packRow(createRow(length)))).toStrictEqual(
    Array(3).fill('string'),
  )
})

test('packs a row with a long value into an unpooled off-heap buffer', () => {
  const packed = packRow(createRow(513))
  expect(packed).toBeInstanceOf(Uint8Array)
  expect((packed as Uint8Array).buffer.byteLength).toBeLessThan(600)
})
