import { expect, test } from 'vitest'
import { packRow, unpackRow, valueBytesOf } from '../../src/kv/core/packed-row.ts'
import type { Row } from '../../src/kv/core/values.ts'

/** Every byte there is, again and again. */
function bytes(length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, at) => at + length)
}

function rowOf(valueBytes: number, rest: Partial<Row> = {}): Row {
  return {
    key: bytes(256),
    value: bytes(valueBytes),
    createIndex: 1,
    modIndex: 2,
    expireAt: undefined,
    ...rest,
  }
}

function textOf({ key }: Row): string {
  return Buffer.from(key).toString('latin1')
}

const greatest = Number.MAX_SAFE_INTEGER
const rows = [
  rowOf(0),
  rowOf(128, { key: bytes(1) }),
  rowOf(512, { key: bytes(1024), expireAt: 1 }),
  rowOf(513),
  rowOf(2_000, { createIndex: greatest - 1, modIndex: greatest, expireAt: greatest }),
]

test.each(rows)('a row comes back as it was, and shares no memory with another', (row) => {
  const packed = packRow({ ...row, value: Buffer.from(row.value) })
  const [first, second] = [unpackRow(textOf(row), packed), unpackRow(textOf(row), packed)]
  expect(first).toStrictEqual(row)
  second.key.fill(0)
  second.value.fill(0)
  expect(first).toStrictEqual(row)
  expect(unpackRow(textOf(row), packed)).toStrictEqual(row)
  expect(valueBytesOf(packed)).toBe(row.value.length)
})

test('a row of a short value is one string, which refers to no other object', () => {
  expect([0, 128, 512].map((length) => typeof packRow(rowOf(length)))).toStrictEqual(Array(3).fill('string'))
})

test('a row of a longer value is bytes of just its own, outside of the heap of objects', () => {
  const packed = packRow(rowOf(513))
  expect(packed).toBeInstanceOf(Uint8Array)
  expect((packed as Uint8Array).buffer.byteLength).toBeLessThan(600)
})
