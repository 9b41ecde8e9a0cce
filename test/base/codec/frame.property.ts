import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import {
  compareBytes,
  decodeFrame,
  decodeFrameInPlace,
  encodeFrame,
  frameOverheadBytes,
} from '../../../src/base/codec/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const key = fc.uint8Array({ minLength: 1, maxLength: 40 })
const payload = fc.oneof(
  { weight: 4, arbitrary: fc.uint8Array({ maxLength: 60 }) },
  { weight: 1, arbitrary: fc.uint8Array({ minLength: 1000, maxLength: 9000 }) },
)

test('a payload round-trips under the same key', async () => {
  await fc.assert(
    fc.property(key, payload, (storageKey, bytes) => {
      const { payload: read, error } = decodeFrame(storageKey, encodeFrame(storageKey, bytes))
      assert.equal(error, undefined)
      assert.ok(read && compareBytes(read, bytes) === 0)
    }),
    propertyParameters(100),
  )
})

test('detects any single bit flip in the frame or key', async () => {
  await fc.assert(
    fc.property(key, payload, fc.nat(), (storageKey, bytes, position) => {
      const frame = encodeFrame(storageKey, bytes)
      const all = Buffer.concat([storageKey, frame])
      const bit = position % (all.length * 8)
      all[bit >> 3] = (all[bit >> 3] ?? 0) ^ (1 << (bit & 7))
      assert.equal(
        decodeFrame(all.subarray(0, storageKey.length), all.subarray(storageKey.length)).error?.kind,
        'checksum',
      )
    }),
    propertyParameters(200),
  )
})

test('detects any burst error of up to four bytes', async () => {
  const burst = fc
    .uint8Array({ minLength: 1, maxLength: 4 })
    .filter((bytes) => bytes.some((byte) => byte !== 0))
  await fc.assert(
    fc.property(key, payload, fc.nat(), burst, (storageKey, bytes, position, corruption) => {
      const frame = encodeFrame(storageKey, bytes)
      // Stay within the payload, where CRC-32 detects every burst of up to 32 bits.
      const from = frameOverheadBytes + (position % Math.max(1, bytes.length))
      const before = Buffer.from(frame)
      corruption.forEach((byte, offset) => {
        if (from + offset < frame.length) frame[from + offset] = (frame[from + offset] ?? 0) ^ byte
      })
      const { error } = decodeFrame(storageKey, frame)
      assert.equal(error?.kind, compareBytes(before, frame) === 0 ? undefined : 'checksum')
    }),
    propertyParameters(200),
  )
})

test('detects a truncated or extended frame', async () => {
  await fc.assert(
    fc.property(
      key,
      payload,
      fc.nat(),
      fc.uint8Array({ minLength: 1, maxLength: 9 }),
      (storageKey, bytes, position, more) => {
        const frame = encodeFrame(storageKey, bytes)
        assert.ok(decodeFrame(storageKey, frame.subarray(0, position % frame.length)).error)
        // The checksum matches by chance with probability 2^-32.
        assert.ok(decodeFrame(storageKey, Buffer.concat([frame, more])).error)
      },
    ),
    propertyParameters(100),
  )
})

test('detects a frame read under the wrong key', async () => {
  await fc.assert(
    fc.property(key, key, payload, (storageKey, other, bytes) => {
      fc.pre(compareBytes(storageKey, other) !== 0)
      assert.ok(decodeFrame(other, encodeFrame(storageKey, bytes)).error)
    }),
    propertyParameters(100),
  )
})

test('decodeFrame() never throws', async () => {
  await fc.assert(
    fc.property(key, fc.uint8Array({ maxLength: 40 }), (storageKey, bytes) => {
      const { payload: read, error } = decodeFrame(storageKey, bytes)
      assert.notEqual(read === undefined, error === undefined)
    }),
    propertyParameters(200),
  )
})

test('decodeFrameInPlace() agrees with decodeFrame() and does not copy', async () => {
  await fc.assert(
    fc.property(key, payload, fc.nat(), fc.boolean(), (storageKey, bytes, position, isCorrupt) => {
      const frame = Buffer.from(encodeFrame(storageKey, bytes))
      if (isCorrupt)
        frame.writeUInt8((frame.at(position % frame.length) ?? 0) ^ 0x10, position % frame.length)
      const [opened, decoded] = [decodeFrameInPlace(storageKey, frame), decodeFrame(storageKey, frame)]
      assert.deepEqual(opened.error, decoded.error)
      if (opened.payload === undefined) return
      assert.ok(compareBytes(opened.payload, decoded.payload ?? Buffer.of()) === 0)
      assert.equal(opened.payload.buffer, frame.buffer)
    }),
    propertyParameters(50),
  )
})
