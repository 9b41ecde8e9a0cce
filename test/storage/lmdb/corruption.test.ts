/** Corruption of an LMDB log must raise a specific error and must never be returned as data. */
import { linkSync, mkdirSync, readFileSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { open, type RootDatabase } from 'lmdb'
import { describe, expect, test } from 'vitest'
import {
  CorruptionError,
  FormatVersionError,
  InvalidArgumentError,
  LogNotFoundError,
  type LogOp,
  type LogStore,
} from '../../../src/api/holdfast.ts'
import { compareBytes, encodeFrame } from '../../../src/base/codec/index.ts'
import { Path } from '../../../src/base/files/index.ts'
import { verifyStores } from '../../../src/cli/check-stores.ts'
import { LmdbEnvironment } from '../../../src/storage/lmdb/index.ts'
import { entryKey, metaKey } from '../../../src/storage/lmdb/log-records.ts'
import {
  listLmdbLogs,
  openLmdbLog,
  openLmdbLogIn,
  removeLmdbLog,
} from '../../../src/storage/log/lmdb/index.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { errorOf } from '../../support/thrown-by.ts'
import { pageSizeOf } from './page-size.ts'

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
const needle = 'an entry that can be found in the file'

/** Creates and closes a log with three entries and one metadata key. Returns its directory. */
function createLog(): string {
  const directory = temporaryDirectory()
  using log = openLmdbLog(directory, { create: true })
  log.writeSync([{ kind: 'append', entries: [bytes('first'), bytes(needle), bytes('last')] }])
  log.writeSync([{ kind: 'setMeta', key: 'promise', value: bytes(`${needle} as metadata`) }])
  return directory
}

/** Modifies the environment directly through lmdb-js, bypassing Holdfast. */
function tamper(
  directory: string,
  change: (root: RootDatabase, log: ReturnType<RootDatabase['openDB']>) => void,
): void {
  const binary = { encoding: 'binary', keyEncoding: 'binary', cache: false } as const
  const root = open({ path: directory, noSubdir: false, overlappingSync: false, maxDbs: 128, ...binary })
  const log = root.openDB({ name: 'log', ...binary })
  root.transactionSync(() => change(root, log))
  void root.close()
}

/** Flips the lowest bit of the byte at `offset` from each occurrence of `text` in the data file. */
function flipBit(directory: string, text: string, offset: number): void {
  const file = join(directory, 'data.mdb')
  const data = readFileSync(file)
  let flips = 0
  for (let at = data.indexOf(text); at >= 0; at = data.indexOf(text, at + 1)) {
    data[at + offset] = (data[at + offset] ?? 0) ^ 1
    flips++
  }
  expect(flips).toBeGreaterThan(0)
  writeFileSync(file, data)
}

describe('bit flips', () => {
  test.each([
    ['in its name', 'promise', 0],
    ['in its tag', '\u0002promise', 0],
  ])('reports a metadata key with a flipped bit %s as corrupt, not absent', (_, text, offset) => {
    const directory = createLog()
    flipBit(directory, text, offset)
    const read = (): unknown => {
      using log = openLmdbLog(directory)
      return log.getMeta('promise')
    }
    expect(errorOf(read)).toBeInstanceOf(CorruptionError)
  })

  // The frame header precedes the payload: version at -5, checksum at -4 to -1.
  test.each([
    ['version', -5],
    ['checksum', -4],
    ['checksum', -1],
    ['first payload byte', 0],
    ['last payload byte', needle.length - 1],
  ])(
    "reports log, index and size for a flip in an entry's %s, and still reads other entries",
    (_, offset) => {
      const directory = createLog()
      flipBit(directory, needle, offset)
      using log = openLmdbLog(directory)
      const error = errorOf(() => log.get(1))
      expect(error).toBeInstanceOf(CorruptionError)
      expect(error).toMatchObject({ log: directory, index: 1, actualBytes: needle.length + 5 })
      expect(error.message).toContain('entry 1')
      expect(() => log.read(0, 3)).toThrow(CorruptionError)
      expect(() => [...log.entries()]).toThrow(CorruptionError)
      expect(log.read(2, 3)).toEqual([bytes('last')])
      expect(log.audit()).toEqual([
        { kind: 'corrupt', index: undefined, detail: expect.stringContaining('"promise"') },
        { kind: 'corrupt', index: 1, detail: expect.stringContaining('entry 1') },
      ])
    },
  )

  test('names the key of a corrupt metadata value', () => {
    const directory = createLog()
    flipBit(directory, needle, 3)
    using log = openLmdbLog(directory)
    expect(() => log.getMeta('promise')).toThrow(/metadata "promise".*checksum/)
    expect(() => log.getMeta('promise')).toThrow(CorruptionError)
  })

  test('reports a lost marker record as corruption, not as a file of another program', () => {
    const directory = createLog()
    tamper(directory, (root) => void root.removeSync(Buffer.from('\0holdfast')))
    expect(errorOf(() => openLmdbLog(directory))).toBeInstanceOf(CorruptionError)
  })

  test('rejects a corrupt transaction ID instead of rolling back the last commit', () => {
    const directory = createLog()
    const file = join(directory, 'data.mdb')
    const data = readFileSync(file)
    // Offsets of the transaction ID in the two meta pages.
    const [first, second] = [152, pageSizeOf(data) + 152]
    const at = data.readBigUInt64LE(first) > data.readBigUInt64LE(second) ? first : second
    for (let bit = 0; bit < 64; bit++) {
      const changed = Buffer.from(data)
      changed.writeBigUInt64LE(data.readBigUInt64LE(at) ^ (1n << BigInt(bit)), at)
      writeFileSync(file, changed)
      expect(errorOf(() => openLmdbLog(directory))).toBeInstanceOf(CorruptionError)
    }
  })

  test('fails to open with corrupt bounds', () => {
    const directory = createLog()
    tamper(directory, (_, log) => {
      const bounds = Buffer.from(log.getBinary(Buffer.of(1)) ?? [])
      bounds[20] = (bounds[20] ?? 0) ^ 1
      log.putSync(Buffer.of(1), bounds)
    })
    expect(errorOf(() => openLmdbLog(directory))).toMatchObject({
      code: 'HOLDFAST_CORRUPTION',
      actualBytes: 65,
    })
  })
})

describe('unexpected keys and values', () => {
  const corruptions: Record<string, [change: Parameters<typeof tamper>[1], message: RegExp]> = {
    'a key of the wrong length': [
      (_, log) => log.putSync(Buffer.of(3, 0xff), Buffer.from('?')),
      /malformed: .* found 2 bytes/,
    ],
    'a key beyond 2^53': [
      (_, log) => log.putSync(Buffer.alloc(9, 0xff).fill(3, 0, 1), Buffer.from('?')),
      /malformed: .* found 9 bytes/,
    ],
    'an entry beyond the end': [
      (_, log) => log.putSync(entryKey(3) as Buffer, Buffer.from(encodeFrame(entryKey(3), bytes('ghost')))),
      /found entry 3, but expected only indexes below 3/,
    ],
    'no bounds': [(_, log) => log.removeSync(Buffer.of(1)), /the bounds are missing/],
    'bounds of the wrong length': [
      (_, log) => log.putSync(Buffer.of(1), Buffer.from(encodeFrame(Uint8Array.of(1), new Uint8Array(31)))),
      /the bounds are invalid/,
    ],
    'no first entry': [
      (_, log) => log.removeSync(entryKey(0) as Buffer),
      /entry 0 is missing between 0 and 3/,
    ],
    'no last entry': [
      (_, log) => log.removeSync(entryKey(2) as Buffer),
      /entry 2 is missing between 0 and 3/,
    ],
  }

  test.each(Object.keys(corruptions))('fails to open with %s', (corruption) => {
    const directory = createLog()
    const [change, message] = corruptions[corruption] ?? []
    tamper(directory, change ?? (() => undefined))
    const error = errorOf(() => openLmdbLog(directory))
    expect(error).toBeInstanceOf(CorruptionError)
    expect(error.message).toMatch(message ?? /./)
    // The same error recurs, so the failed open repaired nothing and released the lock.
    expect(errorOf(() => openLmdbLog(directory)).message).toBe(error.message)
  })

  test('reports a missing entry in the middle of the log as corruption', () => {
    const directory = createLog()
    tamper(directory, (_, log) => log.removeSync(entryKey(1) as Buffer))
    using log = openLmdbLog(directory)
    expect(() => log.get(1)).toThrow(CorruptionError)
    expect(() => log.read(0, 3)).toThrow(CorruptionError)
    expect(log.audit()).toEqual([{ kind: 'missing', index: 1 }])
  })

  test('rejects an append when a stray key sorts after the new entry', () => {
    const directory = createLog()
    tamper(directory, (_, log) => log.putSync(Buffer.from('zebra'), Buffer.from('?')))
    using log = openLmdbLog(directory)
    const append = (...values: string[]): unknown =>
      errorOf(() => log.writeSync([{ kind: 'append', entries: values.map(bytes) }]))
    expect(append('a')).toMatchObject({
      code: 'HOLDFAST_CORRUPTION',
      index: 3,
      message: expect.stringMatching(/an equal or greater key exists/),
    })
    // The same applies to a large entry.
    expect(append('a'.repeat(2 ** 20))).toBeInstanceOf(CorruptionError)
    expect(log.nextIndex).toBe(3)
    expect(log.get(0)).toEqual(bytes('first'))
  })

  test('detects a value that was moved to another key', () => {
    const directory = createLog()
    tamper(directory, (_, log) =>
      log.putSync(entryKey(0) as Buffer, log.getBinary(entryKey(2) as Buffer) ?? Buffer.of()),
    )
    using log = openLmdbLog(directory)
    expect(() => log.get(0)).toThrow(CorruptionError)
    expect(log.get(2)).toEqual(bytes('last'))
  })

  test('reports stray keys in the audit', () => {
    const directory = createLog()
    tamper(directory, (_, log) => {
      log.putSync(Buffer.of(1, 1), Buffer.from('?'))
      log.putSync(Buffer.from('zebra'), Buffer.from('?'))
    })
    using log = openLmdbLog(directory)
    expect(log.audit()).toEqual([
      { kind: 'malformedKey', detail: expect.stringContaining('0101') },
      { kind: 'malformedKey', detail: expect.stringContaining(Buffer.from('zebra').toString('hex')) },
    ])
  })
})

describe('outdated values', () => {
  /** Writes `earlier` and then `later`, and puts back the records of `earlier`, as an outdated page would. */
  function rollBack(earlier: LogOp[], later: LogOp[], keys: Uint8Array[]): string {
    const directory = temporaryDirectory()
    const write = (ops: LogOp[]): void => {
      using log = openLmdbLog(directory, { create: true })
      log.writeSync(ops)
    }
    let records: [Buffer, Buffer][] = []
    write(earlier)
    tamper(directory, (_, log) => {
      records = keys.map((key) => [Buffer.from(key), Buffer.from(log.getBinary(key as Buffer) ?? [])])
    })
    write(later)
    tamper(directory, (_, log) => {
      for (const [key, value] of records) log.putSync(key, value)
    })
    return directory
  }

  /** All such values of one length have the same CRC-32. */
  function withOwnChecksum(text: string): Buffer {
    const value = Buffer.from(`${text}....`)
    value.writeUInt32LE(crc32(text), text.length)
    return value
  }

  const setMeta = (key: string, value: Uint8Array): LogOp => ({ kind: 'setMeta', key, value })

  test.each<[string, (round: string) => LogOp[], Uint8Array[]]>([
    [
      'two values that have changed in the same way',
      (round) => [setMeta('promise', bytes(round)), setMeta('accepted', bytes(round))],
      [metaKey('promise'), metaKey('accepted')],
    ],
    [
      'a value that ends in its own CRC',
      (round) => [setMeta('vote', withOwnChecksum(round))],
      [metaKey('vote')],
    ],
    [
      'a last entry that ends in its own CRC',
      (round) => [{ kind: 'replaceSuffix', from: 0, entries: [withOwnChecksum(round)] }],
      [entryKey(0)],
    ],
  ])('notices the rollback of %s', (_, opsOf, keys) => {
    const directory = rollBack(opsOf('round 1'), opsOf('round 2'), keys)
    expect(errorOf(() => openLmdbLog(directory))).toMatchObject({
      code: 'HOLDFAST_CORRUPTION',
      message: expect.stringContaining('outdated'),
    })
  })

  test('does not let a damaged value excuse an outdated one, even after that value is replaced', () => {
    const opsOf = (round: string) => [
      setMeta('promise', bytes(round)),
      setMeta('snapshot', Buffer.alloc(9000, round)),
    ]
    // Only the first chunk of the snapshot is on the outdated page.
    const directory = rollBack(opsOf('round 1'), opsOf('round 2'), [metaKey('promise'), metaKey('snapshot')])
    {
      using log = openLmdbLog(directory)
      expect(() => log.getMeta('promise')).toThrow(CorruptionError)
      log.writeSync([setMeta('snapshot', bytes('new'))])
      expect(() => log.getMeta('promise')).toThrow(CorruptionError)
    }
    expect(() => openLmdbLog(directory)).toThrow(CorruptionError)
  })
})

test.each([1, 2])('reports a large entry whose chunk %i is lost', (number) => {
  const directory = temporaryDirectory()
  {
    using log = openLmdbLog(directory, { create: true })
    log.writeSync([{ kind: 'append', entries: [new Uint8Array(10_000)] }])
  }
  const key = Buffer.concat([entryKey(0), Buffer.of(0xff, 0, 0, 0, number)])
  tamper(directory, (_, log) => expect(log.removeSync(key)).toBe(true))
  using log = openLmdbLog(directory)
  expect(() => log.get(0)).toThrow(CorruptionError)
})

test('a log whose record in the catalog is lost is listed, and reported as corrupt', () => {
  const directory = createLog()
  tamper(directory, (root) =>
    root.openDB({ name: '~catalog', keyEncoding: 'binary' }).removeSync(Buffer.from('log')),
  )
  using environment = LmdbEnvironment.open(directory)
  expect(listLmdbLogs(environment)).toEqual(['log'])
  expect(() => openLmdbLogIn(environment, 'log', { create: true })).toThrow(CorruptionError)
})

test('reports a damaged name of a database as corruption, not as a log that does not exist', async () => {
  const directory = createLog()
  {
    using environment = LmdbEnvironment.open(directory)
    openLmdbLogIn(environment, 'other', { create: true }).close()
  }
  flipBit(directory, 'other\0', 5)
  const checks = await verifyStores(new Path(directory))
  const failed = checks.filter(({ errors }) => errors.length > 0)
  expect(failed.map(({ log }) => log)).toEqual(['other', 'other\x01'])
  using environment = LmdbEnvironment.open(directory)
  expect(() => listLmdbLogs(environment)).toThrow(CorruptionError)
})

test('the garbage of a damaged log is left alone, and fails no write of another', () => {
  const directory = temporaryDirectory()
  {
    using log = openLmdbLog(directory, { create: true })
    log.writeSync([
      { kind: 'append', entries: Array(1000).fill(bytes(needle)) },
      { kind: 'setMeta', key: 'vote', value: bytes('') },
    ])
    log.writeSync([{ kind: 'trim', upTo: 1000 }])
  }
  tamper(directory, (_, log) => log.putSync(Buffer.of(1), Buffer.from('damaged')))
  using environment = LmdbEnvironment.open(directory)
  using other = openLmdbLogIn(environment, 'other', { create: true })
  for (let count = 0; count < 10; count++) other.writeSync([{ kind: 'append', entries: [bytes(needle)] }])
  expect(environment.findDatabase('log')?.count()).toBe(1002)
})

test('verify reads what a removed log has left', async () => {
  const directory = createLog()
  {
    using environment = LmdbEnvironment.open(directory)
    openLmdbLogIn(environment, 'other', { create: true }).close()
    removeLmdbLog(environment, 'log')
  }
  tamper(directory, (_, log) => log.putSync(Buffer.of(1), Buffer.from('damaged')))
  await expect(verifyStores(new Path(directory))).rejects.toMatchObject({ reason: 'corrupt' })
})

describe('newer format versions', () => {
  const newer = (key: Uint8Array): Buffer => {
    const frame = Buffer.from(encodeFrame(key, bytes('from the future')))
    frame[0] = 2
    frame.writeUInt32BE(0x12345678, 1)
    return frame
  }

  test('throws FormatVersionError only for the affected entry', () => {
    const directory = createLog()
    tamper(directory, (_, log) => log.putSync(entryKey(1) as Buffer, newer(entryKey(1))))
    using log = openLmdbLog(directory)
    const error = errorOf(() => log.get(1))
    expect(error).toBeInstanceOf(FormatVersionError)
    expect(error).toMatchObject({ found: 2, supported: 1 })
    expect(log.get(0)).toEqual(bytes('first'))
  })

  test('refuses a marker without the ID of its environment', () => {
    const directory = createLog()
    const marker = Buffer.from('\0holdfast')
    const payload = Buffer.concat([Uint8Array.of(0, 0, 0, 3)], 13)
    tamper(directory, (root) => root.putSync(marker, Buffer.from(encodeFrame(marker, payload))))
    expect(() => openLmdbLog(directory)).toThrow("the environment's marker is invalid")
  })

  test('fails to open a newer data file', () => {
    const directory = createLog()
    const marker = Buffer.from('\0holdfast')
    tamper(directory, (root) =>
      root.putSync(marker, Buffer.from(encodeFrame(marker, Uint8Array.of(0, 0, 0, 4)))),
    )
    const error = errorOf(() => openLmdbLog(directory))
    expect(error).toBeInstanceOf(FormatVersionError)
    expect(error).toMatchObject({ found: 4, supported: 3 })
  })
})

describe('invalid directories', () => {
  test('rejects a path that is a file', () => {
    const file = join(temporaryDirectory(), 'file')
    writeFileSync(file, 'mine')
    expect(errorOf(() => openLmdbLog(file, { create: true }))).toBeInstanceOf(InvalidArgumentError)
    expect(errorOf(() => openLmdbLog(join(file, 'below'), { create: true }))).toBeInstanceOf(
      InvalidArgumentError,
    )
    expect(errorOf(() => openLmdbLog(file, { create: false }))).toBeInstanceOf(LogNotFoundError)
    expect(readFileSync(file, 'utf8')).toBe('mine')
  })

  test.each([[''], [undefined], [7], ['a\0b']])('rejects the invalid path %j', (directory) => {
    expect(errorOf(() => openLmdbLog(directory as string))).toBeInstanceOf(InvalidArgumentError)
  })

  test('throws LogNotFoundError and creates nothing unless `create` is set', () => {
    const directory = join(temporaryDirectory(), 'none')
    expect(errorOf(() => openLmdbLog(directory, { create: false }))).toBeInstanceOf(LogNotFoundError)
    expect(errorOf(() => readFileSync(directory))).toMatchObject({ code: 'ENOENT' })
  })

  test('rejects the LMDB file of another program without modifying it', () => {
    const directory = temporaryDirectory()
    const unrelated = open({ path: directory, noSubdir: false })
    unrelated.putSync('theirs', 1)
    void unrelated.close()
    const before = readFileSync(join(directory, 'data.mdb'))
    expect(errorOf(() => openLmdbLog(directory, { create: true }))).toBeInstanceOf(LogNotFoundError)
    expect(compareBytes(readFileSync(join(directory, 'data.mdb')), before)).toBe(0)
  })

  test.each([
    ['text', Buffer.from('not a database '.repeat(1000))],
    ['nothing', Buffer.of()],
  ])('rejects a data file that contains %s', (_, content) => {
    const directory = temporaryDirectory()
    writeFileSync(join(directory, 'data.mdb'), content)
    expect(errorOf(() => openLmdbLog(directory, { create: true }))).toBeInstanceOf(CorruptionError)
  })

  test('reports the expected and actual size of a truncated data file', () => {
    const directory = createLog()
    const file = join(directory, 'data.mdb')
    const original = readFileSync(file)
    const actualBytes = 3 * pageSizeOf(original)
    truncateSync(file, actualBytes)
    const error = errorOf(() => openLmdbLog(directory))
    expect(error).toBeInstanceOf(CorruptionError)
    expect(error).toMatchObject({ actualBytes })
    expect((error as CorruptionError).expectedBytes).toBeLessThanOrEqual(original.length)
  })
})

test('rejects a data file that is older than the last clean shutdown', () => {
  const directory = createLog()
  const file = join(directory, 'data.mdb')
  const older = readFileSync(file)
  {
    using log = openLmdbLog(directory)
    log.writeSync([{ kind: 'append', entries: [bytes('newer')] }])
  }
  writeFileSync(file, older)
  expect(errorOf(() => openLmdbLog(directory))).toBeInstanceOf(CorruptionError)
})

describe('logs in a shared environment', () => {
  test('throws LogNotFoundError for a missing log without creating it', () => {
    using environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const openError = (): Error => errorOf(() => openLmdbLogIn(environment, 'absent'))
    expect(openError()).toBeInstanceOf(LogNotFoundError)
    expect(openError()).toMatchObject({ log: `${environment.directory}#absent` })
  })

  test.each([[''], ['a b'], ['ü'], [7], ['x'.repeat(201)]])('rejects the name %j', (name) => {
    using environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const rejected = errorOf(() => openLmdbLogIn(environment, name as string, { create: true }))
    expect(rejected).toBeInstanceOf(InvalidArgumentError)
  })

  test('keeps the environment and other logs open when one log is closed', () => {
    using environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const one = openLmdbLogIn(environment, 'one', { create: true })
    const two = openLmdbLogIn(environment, 'two', { create: true })
    one.close()
    two.writeSync([{ kind: 'append', entries: [bytes('still here')] }])
    const reopened: LogStore = openLmdbLogIn(environment, 'one')
    expect(reopened.nextIndex).toBe(0)
    expect(two.nextIndex).toBe(1)
  })

  test('allows one owner per log', () => {
    using environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const log = openLmdbLogIn(environment, 'log', { create: true })
    expect(errorOf(() => openLmdbLogIn(environment, 'log'))).toMatchObject({
      code: 'HOLDFAST_LOG_LOCKED',
    })
    log.abort()
    expect(openLmdbLogIn(environment, 'log').nextIndex).toBe(0)
  })

  test('closes a log when its environment is closed', () => {
    const environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const log = openLmdbLogIn(environment, 'log', { create: true })
    environment.close()
    expect(errorOf(() => log.nextIndex)).toMatchObject({ code: 'HOLDFAST_CLOSED' })
    expect(errorOf(() => log.get(0))).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})

test('removes the staging directory left by a crash during creation', () => {
  const directory = temporaryDirectory()
  mkdirSync(join(directory, 'holdfast.staging'))
  writeFileSync(join(directory, 'holdfast.staging', 'data.mdb'), 'partial file')
  using log = openLmdbLog(directory, { create: true })
  expect(log.nextIndex).toBe(0)
  expect(errorOf(() => readFileSync(join(directory, 'holdfast.staging', 'data.mdb')))).toMatchObject({
    code: 'ENOENT',
  })
})

test('deletes nothing through a symbolic link in place of the staging directory', () => {
  needs('POSIX symbolic links')
  const directory = createLog()
  symlinkSync(directory, join(directory, 'holdfast.staging'))
  using log = openLmdbLog(directory)
  expect(log.nextIndex).toBe(3)
})

test('keeps a data file that a power failure has also left in the staging directory', () => {
  const directory = createLog()
  mkdirSync(join(directory, 'holdfast.staging'))
  linkSync(join(directory, 'data.mdb'), join(directory, 'holdfast.staging', 'data.mdb'))
  using log = openLmdbLog(directory, { create: true })
  expect(log.nextIndex).toBe(3)
})

test('preserves unrelated files in the directory', () => {
  const directory = temporaryDirectory()
  writeFileSync(join(directory, 'notes.txt'), 'mine')
  using log = openLmdbLog(directory, { create: true })
  expect(log.nextIndex).toBe(0)
  expect(readFileSync(join(directory, 'notes.txt'), 'utf8')).toBe('mine')
})
