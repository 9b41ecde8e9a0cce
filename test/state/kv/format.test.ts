/** Checks the encodings against an independent implementation of src/state/kv/README.md. */
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { exportSnapshot } from '../../../conformance/src/holdfast/subjects/state-machine-driver.ts'
import { applyModelEntries, bytes } from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import { encodeCommand } from '../../../src/state/kv/index.ts'
import { lmdbAdapter, startStore } from './adapters.ts'

const u8 = (value: number): Buffer => Buffer.from([value])
const u16 = (value: number): Buffer => Buffer.from([value >> 8, value & 0xff])
function u32(value: number): Buffer {
  const buffer = Buffer.alloc(4)
  buffer.writeUInt32BE(value)
  return buffer
}
function u64(value: number): Buffer {
  const buffer = Buffer.alloc(8)
  buffer.writeBigUInt64BE(BigInt(value))
  return buffer
}
const row = (
  key: string,
  value: string,
  createRevision: number,
  modRevision: number,
  expireAt: number,
): Buffer =>
  Buffer.concat([
    u16(key.length),
    u32(value.length),
    u64(createRevision),
    u64(modRevision),
    u64(expireAt),
    Buffer.from(key + value),
  ])

/** Expected effect records for `entries`. */
const records = [
  Buffer.concat([u8(0), u8(1), row('key', 'value', 1, 1, 1050)]),
  Buffer.concat([u8(1), u8(0)]),
  Buffer.concat([u8(0), u8(3), u64(57), u16(3), Buffer.from('key')]),
  Buffer.concat([u8(0), u8(4), u64(9)]),
  Buffer.concat([u8(8), u8(0)]),
]

const entries = [
  { index: 1, term: 2, time: 50, command: { kind: 'put', key: 'key', value: 'value', ttlMs: 1000 } },
  { index: 2, term: 2, command: { kind: 'cas', key: 'key', expected: null, value: 'x' } },
  { index: 3, term: 4, command: { kind: 'touch', key: 'key', ttlMs: 7 } },
  { index: 4, term: 4, command: { kind: 'quota', quotaBytes: 9 } },
  { index: 5, term: 4, command: { kind: 'put', key: 'a', value: 'b' } },
] as const

test('computes the rolling checksum and canonical stream as documented', async () => {
  const machine = await startStore(lmdbAdapter)
  await applyModelEntries(machine, entries)
  const rollingChecksum = records.reduce((before, record) => crc32(record, before), 0)
  expect(machine.applied()).toEqual({
    index: 5,
    term: 4,
    time: 50,
    revision: 5,
    rollingChecksum,
    quotaBytes: 9,
  })
  const { image } = await exportSnapshot(machine)
  expect(Buffer.from(image).toString('hex')).toBe(stream(rollingChecksum).toString('hex'))
})

function stream(rollingChecksum: number): Buffer {
  const header = Buffer.concat([u64(5), u64(4), u64(50), u64(5), u32(rollingChecksum), u64(9)])
  const rows = block(1, 1, row('key', 'value', 1, 1, 57))
  const footer = block(2, 1, Buffer.concat([u64(1), u64(1), u64(8), u32(crc32(rows.subarray(-4)))]))
  return Buffer.concat([Buffer.from('HFSTATE\x03'), header, u32(crc32(header)), rows, footer])
}

function block(kind: number, count: number, payload: Buffer): Buffer {
  const body = Buffer.concat([u8(kind), u32(count), u32(payload.length), payload])
  return Buffer.concat([body, u32(crc32(body))])
}

test('encodes a command as documented', () => {
  const command = {
    kind: 'cas',
    key: bytes('key'),
    expected: bytes('old'),
    value: bytes('new'),
    ttlMs: 7,
  } as const
  const expected = Buffer.concat([
    Buffer.from([1, 4, 15]),
    u64(7),
    u32(3),
    Buffer.from('key'),
    u32(3),
    Buffer.from('old'),
    u32(3),
    Buffer.from('new'),
  ])
  expect(Buffer.from(encodeCommand(command)).toString('hex')).toBe(expected.toString('hex'))
  expect(encodeCommand({ kind: 'quota', quotaBytes: 9 })).toEqual(
    Buffer.concat([Buffer.from([1, 6, 16]), u64(9)]),
  )
})
