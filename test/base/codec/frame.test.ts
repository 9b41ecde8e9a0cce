import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import { describe, test } from 'vitest'
import {
  decodeFrame,
  encodeFrame,
  formatFrameError,
  frameOverheadBytes,
  frameVersion,
} from '../../../src/base/codec/index.ts'

const key = Uint8Array.of(3, 0, 0, 0, 0, 0, 0, 0, 9)
const payload = Uint8Array.of(1, 2, 250, 0)

function flipped(bytes: Uint8Array, bit: number): Uint8Array {
  const copy = new Uint8Array(bytes)
  copy[bit >> 3] = (copy[bit >> 3] ?? 0) ^ (1 << (bit & 7))
  return copy
}

/** Builds a frame with the given version and a matching checksum, as a future format might. */
function frameWithVersion(version: number): Uint8Array {
  const frame = encodeFrame(key, payload)
  frame[0] = version
  new DataView(frame.buffer, frame.byteOffset).setUint32(
    1,
    crc32(payload, crc32(key, crc32(Uint8Array.of(version)))),
  )
  return frame
}

describe('encodeFrame()', () => {
  test('writes the version, the checksum and the payload', () => {
    const frame = encodeFrame(key, payload)
    assert.equal(frame.length, frameOverheadBytes + payload.length)
    assert.equal(frame[0], frameVersion)
    assert.deepEqual(new Uint8Array(frame.subarray(frameOverheadBytes)), payload)
  })

  test('checksums the version, key and payload', () => {
    const covered = Buffer.concat([Uint8Array.of(frameVersion), key, payload])
    const frame = encodeFrame(key, payload)
    assert.equal(new DataView(frame.buffer, frame.byteOffset).getUint32(1), crc32(covered))
  })

  test('copies the payload', () => {
    const input = new Uint8Array(payload)
    const frame = encodeFrame(key, input)
    input.fill(0)
    assert.deepEqual(decodeFrame(key, frame), { payload })
  })

  test.each([
    ['new', new Uint8Array(0)],
    ['a clone without backing memory', structuredClone(new Uint8Array(0))],
    ['at the end of a buffer', new Uint8Array(5).subarray(5)],
  ])('encodes an empty payload identically when it is %s', (_, input) => {
    const frame = encodeFrame(key, input)
    assert.deepEqual(frame, encodeFrame(key, Buffer.alloc(0)))
    assert.deepEqual(decodeFrame(key, frame), { payload: new Uint8Array(0) })
  })
})

describe('decodeFrame()', () => {
  test('detects every single bit flip in the frame', () => {
    const frame = encodeFrame(key, payload)
    for (let bit = 0; bit < frame.length * 8; bit++) {
      const result = decodeFrame(key, flipped(frame, bit))
      assert.equal(result.error?.kind, 'checksum', `bit ${bit}`)
      assert.equal(result.payload, undefined, `bit ${bit}`)
    }
  })

  test('detects every single bit flip in the key', () => {
    const frame = encodeFrame(key, payload)
    for (let bit = 0; bit < key.length * 8; bit++) {
      assert.equal(decodeFrame(flipped(key, bit), frame).error?.kind, 'checksum', `bit ${bit}`)
    }
  })

  test('detects truncation at every length', () => {
    const frame = encodeFrame(key, payload)
    for (let length = 0; length < frame.length; length++) {
      const { error } = decodeFrame(key, frame.subarray(0, length))
      assert.equal(error?.kind, length < frameOverheadBytes ? 'truncated' : 'checksum', `length ${length}`)
    }
  })

  test('reports the expected and actual length of a truncated frame', () => {
    assert.deepEqual(decodeFrame(key, new Uint8Array(3)), {
      error: { kind: 'truncated', expectedBytes: frameOverheadBytes, actualBytes: 3 },
    })
  })

  test('rejects an all-zero frame', () => {
    assert.ok(decodeFrame(key, new Uint8Array(frameOverheadBytes)).error)
  })

  test('detects a trailing byte', () => {
    const longer = Buffer.concat([encodeFrame(key, payload), Uint8Array.of(0)])
    assert.equal(decodeFrame(key, longer).error?.kind, 'checksum')
  })

  test.each([0, 2, 255])('reports unsupported version %i if the checksum matches it', (version) => {
    assert.deepEqual(decodeFrame(key, frameWithVersion(version)), {
      error: { kind: 'version', found: version },
    })
  })

  test('reports a corrupt version byte as a checksum error', () => {
    const frame = encodeFrame(key, payload)
    for (let version = 0; version < 256; version++) {
      frame[0] = version
      const expected = version === frameVersion ? undefined : 'checksum'
      assert.equal(decodeFrame(key, frame).error?.kind, expected, `version ${version}`)
    }
  })

  test('copies the payload so that the frame can be reused', () => {
    const frame = encodeFrame(key, payload)
    const decoded = decodeFrame(key, frame)
    frame.fill(0)
    assert.deepEqual(decoded, { payload })
  })

  test('decodes a frame in the middle of a buffer', () => {
    const padded = Buffer.concat([Uint8Array.of(9, 9, 9), encodeFrame(key, payload), Uint8Array.of(9)])
    assert.deepEqual(decodeFrame(key, padded.subarray(3, -1)), { payload })
  })
})

test('formatFrameError() includes the expected and actual values', () => {
  assert.equal(
    formatFrameError({ kind: 'truncated', expectedBytes: 5, actualBytes: 2 }),
    '2 bytes (expected at least 5)',
  )
  assert.equal(
    formatFrameError({ kind: 'checksum', stored: 1, computed: 0xdeadbeef }),
    'checksum 0x00000001 (expected 0xdeadbeef)',
  )
  assert.equal(formatFrameError({ kind: 'version', found: 7 }), 'format version 7')
})
