/** Checks the LMDB log format against an independent encoder. */
import { crc32 } from 'node:zlib'
import { open } from 'lmdb'
import { expect, test } from 'vitest'
import { openLmdbLog } from '../../../src/storage/log/lmdb-log/index.ts'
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

/** Returns a key and its framed value, both in hexadecimal. */
function record(key: Buffer, payload: Uint8Array, salt = 0): readonly [string, string] {
  const version = Buffer.of(1)
  const checksum = u32((crc32(Buffer.concat([version, key, payload])) ^ salt) >>> 0)
  return [key.toString('hex'), Buffer.concat([version, checksum, payload]).toString('hex')]
}

function recordsIn(directory: string, name: string): (readonly [string, string])[] {
  const root = open<Buffer, Buffer>({ path: directory, noSubdir: false, readOnly: true, ...binary })
  const database = root.openDB<Buffer, Buffer>({ name, ...binary })
  const records = Array.from(
    database.getRange({}),
    ({ key, value }) => [Buffer.from(key).toString('hex'), Buffer.from(value).toString('hex')] as const,
  )
  void root.close()
  return records
}

/** Entries of every length from 0 to 299 bytes, mixed with some larger ones. */
const entries = [
  ...Array.from({ length: 600 }, (_, at) => new Uint8Array(at % 300).fill(at)),
  new Uint8Array(700).fill(5),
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
  // Opening took one stamp, creating the database another, and each of the five commits two.
  const [salt, stamp] = [2, 11]
  const meta = record(Buffer.concat([Buffer.of(2), name]), Buffer.from('value'), salt)
  const stored = entries.map((entry, index) => record(Buffer.concat([Buffer.of(3), u64(index)]), entry, salt))
  const checksums = [meta, stored.at(-1)].map((pair) => Buffer.from(pair?.[1] ?? '', 'hex').subarray(1, 5))
  const bounds = [0, 0, entries.length, 0, entries.length].map(u64)
  expect(recordsIn(directory, '~stamps')).toEqual([
    record(Buffer.from('log'), u64(stamp)),
    record(Buffer.from('~stamps'), u64(stamp + 1)),
  ])
  expect(recordsIn(directory, 'log')).toEqual([
    record(Buffer.of(1), Buffer.concat([...bounds, u64(stamp), u32(salt), ...checksums])),
    meta,
    ...stored,
  ])
})
