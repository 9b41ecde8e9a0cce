import { describe, expect, test } from 'vitest'
import { decodeEntryHeader, entryData, entryOverheadBytes } from '../../../src/storage/raft/entry.ts'
import {
  decodeRaftLogMetadata,
  decodeVote,
  encodeRaftLogMetadata,
  encodeVote,
} from '../../../src/storage/raft/records.ts'
import { encodeEntry } from './fixtures.ts'

const data = new TextEncoder().encode('abc')

describe('entry encoding', () => {
  test('writes the version, kind, big-endian term and data', () => {
    const bytes = encodeEntry({ term: 0x0102030405, kind: 'config' }, data)
    expect([...bytes]).toEqual([1, 3, 0, 0, 0, 1, 2, 3, 4, 5, ...data])
    expect(bytes.length).toBe(entryOverheadBytes + data.length)
  })

  test.each(['command', 'noop', 'config'] as const)('round-trips the header of a %s entry', (kind) => {
    for (const term of [0, 1, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
      expect(decodeEntryHeader(encodeEntry({ term, kind }, data))).toEqual({ term, kind })
    }
  })

  test('stores the tag in the unused high byte of the term', () => {
    const bytes = encodeEntry({ term: Number.MAX_SAFE_INTEGER, kind: 'noop', tag: 255 }, data)
    expect([...bytes.subarray(0, 4)]).toEqual([1, 2, 255, 0x1f])
    expect(decodeEntryHeader(bytes)).toEqual({ term: Number.MAX_SAFE_INTEGER, kind: 'noop', tag: 255 })
  })

  test('round-trips the data', () => {
    expect([...entryData(encodeEntry({ term: 1, kind: 'command' }, data))]).toEqual([...data])
  })

  test.each([
    ['empty input', []],
    ['a truncated header', [1, 1, 0, 0, 0, 0, 0, 0, 0]],
    ['version 0', [0, 1, 0, 0, 0, 0, 0, 0, 0, 1]],
    ['kind 0', [1, 0, 0, 0, 0, 0, 0, 0, 0, 1]],
    ['kind 5', [1, 5, 0, 0, 0, 0, 0, 0, 0, 1]],
    ['a term outside the safe integer range', [1, 1, 0, 0x20, 0, 0, 0, 0, 0, 0]],
  ])('rejects %s', (_, bytes) => {
    expect(decodeEntryHeader(Uint8Array.from(bytes))).toBeUndefined()
  })
})

describe('vote encoding', () => {
  test.each([
    { currentTerm: 0, votedFor: undefined },
    { currentTerm: 1, votedFor: 0 },
    { currentTerm: 1, votedFor: '0' },
    { currentTerm: Number.MAX_SAFE_INTEGER, votedFor: Number.MAX_SAFE_INTEGER },
    { currentTerm: 7, votedFor: 'Ωμέγα' },
    { currentTerm: 7, votedFor: '\ufeffa' },
  ])('round-trips term $currentTerm and vote $votedFor', (vote) => {
    expect(decodeVote(encodeVote(vote))).toStrictEqual(vote)
  })

  test.each([
    ['a truncated record', [0, 0, 0, 0, 0, 0, 0, 1]],
    ['a term outside the safe integer range', [0x20, 0, 0, 0, 0, 0, 0, 0, 0]],
    ['an unknown tag', [0, 0, 0, 0, 0, 0, 0, 1, 3]],
    ['an ID after the no-vote tag', [0, 0, 0, 0, 0, 0, 0, 1, 0, 1]],
    ['a three-byte numeric ID', [0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 2, 3]],
    ['an empty string ID', [0, 0, 0, 0, 0, 0, 0, 1, 2]],
  ])('rejects %s', (_, bytes) => {
    expect(decodeVote(Uint8Array.from(bytes))).toBeUndefined()
  })

  test('throws on an ID that is not valid UTF-8', () => {
    expect(() => decodeVote(Uint8Array.from([0, 0, 0, 0, 0, 0, 0, 1, 2, 0xff]))).toThrow()
  })
})

describe('log metadata encoding', () => {
  const boundary = { index: 5, term: 2 ** 40 }

  test.each([[[]], [[{ index: 6, term: 2 ** 40 }]], [[boundary, { index: 9, term: 2 ** 41 }]]])(
    'round-trips the term index %j',
    (terms) => {
      expect(decodeRaftLogMetadata(encodeRaftLogMetadata({ boundary, terms }))).toEqual({ boundary, terms })
    },
  )

  test.each([0, 8, 23, 24, 25])('rejects a record of %i bytes', (length) => {
    expect(decodeRaftLogMetadata(new Uint8Array(length))).toBeUndefined()
  })

  test('rejects numbers outside the safe integer range', () => {
    expect(decodeRaftLogMetadata(new Uint8Array(16).fill(0xff))).toBeUndefined()
  })
})
