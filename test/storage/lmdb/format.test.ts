/** Checks the LMDB log format against an independent encoder. */
import { createHash } from 'node:crypto'
import { crc32 } from 'node:zlib'
import { open } from 'lmdb'
import { expect, test } from 'vitest'
import { openLmdbLog } from '../../../src/storage/log/lmdb/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const binary = { encoding: 'binary', keyEncoding: 'binary', cache: false } as const

function u32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}

function u64(value: number): Buffer {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64BE(BigInt(value))
  return bytes
}

function frameOf(key: Buffer, payload: Uint8Array, salt = 0): Buffer {
  const version = Buffer.of(1)
  return Buffer.concat([version, u32((crc32(Buffer.concat([version, key, payload])) ^ salt) >>> 0), payload])
}

/** Returns the key and the bytes of each chunk of a framed value, both in hexadecimal. */
function records(key: Buffer, payload: Uint8Array, salt = 0): (readonly [string, string])[] {
  const frame = frameOf(key, payload, salt)
  return Array.from({ length: Math.ceil(frame.length / 4072) }, (_, number) => [
    (number === 0 ? key : Buffer.concat([key, Buffer.of(0xff), u32(number)])).toString('hex'),
    frame.subarray(number * 4072, (number + 1) * 4072).toString('hex'),
  ])
}

const digestOf = (frame: Buffer): Buffer => createHash('sha256').update(frame).digest().subarray(0, 4)

function recordsIn(directory: string, name: string): (readonly [string, string])[] {
  const root = open<Buffer, Buffer>({ path: directory, noSubdir: false, readOnly: true, ...binary })
  const database = root.openDB<Buffer, Buffer>({ name, ...binary })
  const found = Array.from(
    database.getRange({}),
    ({ key, value }) => [Buffer.from(key).toString('hex'), Buffer.from(value).toString('hex')] as const,
  )
  void root.close()
  return found
}

/** Entries of every length from 0 to 299 bytes, mixed with some larger ones. */
const entries = [
  ...Array.from({ length: 600 }, (_, at) => new Uint8Array(at % 300).fill(at)),
  new Uint8Array(700).fill(5),
  ...[4066, 4067, 4068, 8139].map((length) => new Uint8Array(length).fill(8)),
  new Uint8Array(40_000).fill(6),
  ...Array.from({ length: 40 }, (_, at) => new Uint8Array(256).fill(at)),
  new Uint8Array(33_000).fill(7),
]

test('stores the same records regardless of how entries are batched', () => {
  const directory = temporaryDirectory()
  const name = Buffer.from('námē')
  {
    using log = openLmdbLog(directory, { create: true })
    log.writeSync([{ kind: 'append', entries: entries.slice(0, 1) }])
    log.writeSync([{ kind: 'append', entries: entries.slice(1, 12) }])
    log.writeSync([{ kind: 'setMeta', key: 'námē', value: Buffer.from('value') }])
    log.writeSync([{ kind: 'append', entries: entries.slice(12) }])
  }
  // Opening took one sequence number, and creating the log and each of the four commits two.
  const [salt, commitSequence] = [2, 10]
  const [metaKey, value] = [Buffer.concat([Buffer.of(2), name]), Buffer.from('value')]
  const entryKey = (index: number): Buffer => Buffer.concat([Buffer.of(3), u64(index)])
  const lastEntry = frameOf(entryKey(entries.length - 1), entries.at(-1) as Uint8Array, salt)
  const digests = [frameOf(metaKey, value, salt), lastEntry].map(digestOf)
  const bounds = [0, 0, entries.length, 0, entries.length].map(u64)
  expect(recordsIn(directory, '~catalog')).toEqual([
    ...records(Buffer.from('log'), Buffer.concat([Buffer.of(2, 0), u64(commitSequence)])),
    ...records(Buffer.from('~catalog'), Buffer.concat([Buffer.of(0, 0), u64(commitSequence + 1)])),
  ])
  expect(recordsIn(directory, 'log')).toEqual([
    ...records(Buffer.of(1), Buffer.concat([...bounds, u64(commitSequence), u32(salt), ...digests])),
    ...records(metaKey, value, salt),
    ...entries.flatMap((entry, index) => records(entryKey(index), entry, salt)),
  ])
})
