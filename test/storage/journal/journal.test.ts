/** Tests the journal-backed log on real files: creation, recovery, group commit, disk usage and views. */

import {
  appendFileSync,
  chmodSync,
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { basename, join } from 'node:path'
import { crc32 } from 'node:zlib'
import { describe, expect, onTestFinished, test } from 'vitest'
import { Path } from '../../../src/base/files/index.ts'
import {
  CorruptionError,
  FormatVersionError,
  LogLockedError,
  LogNotFoundError,
  PoisonedError,
  WriteFailedError,
} from '../../../src/base/index.ts'
import { listSegments, segmentName } from '../../../src/storage/journal/index.ts'
import { type LogStore, openLog, openLogView } from '../../../src/storage/log/index.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const segmentBytes = 4096
const value = (index: number): Buffer => Buffer.from(`entry ${index} `.repeat(8))

function open(directory: string, create = false): LogStore {
  const log = openLog(directory, { create, segmentBytes })
  onTestFinished(() => log.abort())
  return log
}

/** Writes `count` entries, one per commit, and ends the log with `closeMethod`. Returns its directory. */
function createLog(count: number, closeMethod: 'close' | 'abort' = 'close'): string {
  const directory = join(temporaryDirectory(), 'log')
  const log = open(directory, true)
  log.writeSync([{ kind: 'setMeta', key: 'mark', value: Buffer.from('every segment has this') }])
  for (let index = 0; index < count; index++) log.writeSync([{ kind: 'append', entries: [value(index)] }])
  log[closeMethod]()
  return directory
}

const texts = (log: Pick<LogStore, 'entries'>): string[] =>
  Array.from(log.entries(), (entry) => Buffer.from(entry.value).toString())
const expectedTexts = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, at) => value(from + at).toString())

/** Returns the path of the last segment that contains `text`. */
function fileWith(directory: string, text: string): string {
  const paths = listSegments(new Path(directory)).map((sequence) => join(directory, segmentName(sequence)))
  return paths.findLast((path) => readFileSync(path).includes(text)) ?? 'none'
}

/** Returns the path of the tail segment. Unlike preallocated files, it contains the test's metadata. */
const newest = (directory: string): string => fileWith(directory, 'every segment has this')

function modifyByte(file: string, at: number, to: (byte: number) => number): void {
  const bytes = readFileSync(file)
  bytes[at] = to(bytes[at] ?? 0)
  writeFileSync(file, bytes)
}

/** Returns the offset of the last occurrence of `text`. */
const offsetOf = (file: string, text: string): number => readFileSync(file).lastIndexOf(text)

describe('creation', () => {
  test('creates nothing without `create`', () => {
    const directory = join(temporaryDirectory(), 'log')
    expect(() => open(directory)).toThrow(LogNotFoundError)
    expect(() => readdirSync(directory)).toThrow('ENOENT')
  })

  test('reports corruption if all segments are missing, even with `create`', () => {
    const directory = createLog(3)
    for (const sequence of listSegments(new Path(directory))) rmSync(join(directory, segmentName(sequence)))
    expect(() => open(directory)).toThrow(CorruptionError)
    expect(() => open(directory, true)).toThrow(/all of its segments are missing/)
  })

  test('treats an interrupted creation as a missing log, and can repeat it', () => {
    const directory = createLog(0)
    for (const sequence of listSegments(new Path(directory))) rmSync(join(directory, segmentName(sequence)))
    writeFileSync(join(directory, 'holdfast.lock'), '')
    expect(() => open(directory)).toThrow(LogNotFoundError)
    expect(open(directory, true).nextIndex).toBe(0)
  })
})

describe('torn writes and corruption', () => {
  test('discards a torn final commit and accepts new writes', () => {
    const directory = createLog(5, 'abort')
    const file = newest(directory)
    modifyByte(file, offsetOf(file, 'entry 4'), (byte) => byte ^ 1)
    const log = open(directory)
    expect(texts(log)).toEqual(expectedTexts(0, 4))
    log.writeSync([{ kind: 'append', entries: [value(4)] }])
    log.close()
    expect(texts(open(directory))).toEqual(expectedTexts(0, 5))
  })

  test('reports an invalid final commit as corruption after a clean close', () => {
    const directory = createLog(5)
    const file = newest(directory)
    modifyByte(file, offsetOf(file, 'entry 4'), (byte) => byte ^ 1)
    expect(() => open(directory)).toThrow(CorruptionError)
  })

  test('reports the zeroed tail of a closed log as corruption on every open', () => {
    const directory = createLog(5)
    const file = newest(directory)
    const bytes = readFileSync(file)
    bytes.fill(0, offsetOf(file, 'entry 3') - 64)
    writeFileSync(file, bytes)
    for (let attempt = 0; attempt < 2; attempt++) expect(() => open(directory)).toThrow(CorruptionError)
    expect(() => openLogView(directory)).toThrow(CorruptionError)
  })

  test('reports the file and offset of a corrupt record that a later one proves durable', () => {
    const directory = createLog(5, 'abort')
    const file = newest(directory)
    modifyByte(file, offsetOf(file, 'entry 2'), (byte) => byte ^ 1)
    const error = caught(() => open(directory)) as CorruptionError
    expect(error).toBeInstanceOf(CorruptionError)
    expect(error.file).toBe(basename(file))
    expect(error.offset).toBeGreaterThan(0)
  })

  test('does not resurrect the later records of a torn write', async () => {
    const directory = createLog(1, 'abort')
    const log = open(directory)
    // One write of three records.
    await Promise.all([1, 2, 3].map((index) => log.write([{ kind: 'append', entries: [value(index)] }])))
    log.abort()
    const file = newest(directory)
    modifyByte(file, offsetOf(file, 'entry 1'), (byte) => byte ^ 1)
    const reopened = open(directory)
    expect(texts(reopened)).toEqual(expectedTexts(0, 1))
    // This has the size of the torn record, so the next stale record would line up after it.
    reopened.writeSync([{ kind: 'append', entries: [value(1)] }])
    reopened.abort()
    expect(texts(open(directory))).toEqual(expectedTexts(0, 2))
  })

  test('reports a corrupt entry in a sealed segment and keeps adjacent entries readable', () => {
    const directory = createLog(200)
    const file = fileWith(directory, 'entry 50 ')
    modifyByte(file, offsetOf(file, 'entry 50 '), (byte) => byte ^ 1)
    const log = open(directory)
    expect(() => log.get(50)).toThrow(CorruptionError)
    expect(Buffer.from(log.get(49) ?? []).toString()).toBe(value(49).toString())
    expect(Buffer.from(log.get(51) ?? []).toString()).toBe(value(51).toString())
    expect(log.audit()).toMatchObject([{ kind: 'corrupt', index: 50 }])
  })

  test('does not resurrect a replaced entry if its replacement is corrupt', () => {
    const directory = createLog(3)
    const log = open(directory)
    log.writeSync([{ kind: 'replaceSuffix', from: 1, entries: [Buffer.from('the new one')] }])
    for (let index = 2; index < 100; index++) log.writeSync([{ kind: 'append', entries: [value(index)] }])
    log.close()
    const file = fileWith(directory, 'the new one')
    const text = offsetOf(file, 'the new one')
    // Covers the record header, the encoded change, the index and count, and the entry's first byte.
    for (let at = text - 88; at <= text; at++) {
      modifyByte(file, at, (byte) => byte ^ 1)
      expect(() => openLogView(directory).get(1), `byte ${at - text}`).toThrow(CorruptionError)
      modifyByte(file, at, (byte) => byte ^ 1)
    }
    expect(openLogView(directory).get(1)).toEqual(new Uint8Array(Buffer.from('the new one')))
  })

  test('does not resurrect a replaced entry when iterating across a hole', () => {
    const directory = createLog(3)
    const log = open(directory)
    log.writeSync([
      { kind: 'setCompactedIndex', index: 5 },
      { kind: 'append', entries: [value(5)] },
    ])
    log.writeSync([{ kind: 'replaceSuffix', from: 5, entries: [Buffer.from('the new one')] }])
    for (let index = 6; index < 100; index++) log.writeSync([{ kind: 'append', entries: [value(index)] }])
    log.close()
    const file = fileWith(directory, 'the new one')
    modifyByte(file, offsetOf(file, 'the new one'), (byte) => byte ^ 1)
    expect(() => [...openLogView(directory).entries()]).toThrow(CorruptionError)
  })

  test('loses only one record to a corrupt header', () => {
    const directory = createLog(200)
    const file = fileWith(directory, 'entry 50 ')
    modifyByte(file, offsetOf(file, 'entry 50 ') - 40, (byte) => byte ^ 1)
    expect(openLogView(directory).audit()).toMatchObject([{ kind: 'corrupt', index: 50 }])
  })
})

test('continues a sequential read after the segment buffer is reused', () => {
  const log = open(createLog(0))
  log.writeSync([{ kind: 'append', entries: Array.from({ length: 10 }, (_, index) => value(index)) }])
  expect(log.read(0, 1)).toHaveLength(1)
  // Later segments reuse the first segment's buffer.
  for (let index = 10; index < 200; index++) log.writeSync([{ kind: 'append', entries: [value(index)] }])
  expect(Buffer.from(log.get(1) ?? []).toString()).toBe(value(1).toString())
})

describe('detects modified segment files', () => {
  const cases: readonly (readonly [string, (directory: string) => void])[] = [
    ['an older segment is missing', (directory) => rmSync(join(directory, segmentName(2)))],
    ['the newest segment is missing', (directory) => rmSync(newest(directory))],
    [
      'the newest and the preallocated segments are missing',
      (directory) => {
        for (const sequence of listSegments(new Path(directory)).slice(-2))
          rmSync(join(directory, segmentName(sequence)))
      },
    ],
    ['the newest segment is truncated', (directory) => truncateSync(newest(directory), 2048)],
    [
      'the newest segment is longer than its header specifies',
      (directory) => appendFileSync(newest(directory), 'more'),
    ],
    [
      'the newest segment is renamed',
      (directory) => renameSync(newest(directory), join(directory, segmentName(99))),
    ],
    [
      'the newest segment is from another log',
      (directory) => copyFileSync(newest(createLog(200)), newest(directory)),
    ],
  ]
  test.each(cases)('%s', (_, corrupt) => {
    const directory = createLog(200)
    corrupt(directory)
    const before = filesIn(directory)
    expect(() => open(directory)).toThrow(CorruptionError)
    expect(filesIn(directory)).toEqual(before)
  })

  test('a sealed segment that is truncated or from another log fails on read', () => {
    for (const corrupt of [
      (file: string) => truncateSync(file, 100),
      (file: string) => copyFileSync(join(createLog(200), segmentName(2)), file),
    ]) {
      const directory = createLog(200)
      corrupt(join(directory, segmentName(2)))
      const log = open(directory)
      expect(() => texts(log)).toThrow(CorruptionError)
      log.close()
    }
  })

  test('a newer format version throws FormatVersionError', () => {
    const directory = createLog(1)
    const file = newest(directory)
    const bytes = readFileSync(file)
    bytes.writeUInt32LE(9, 8)
    bytes.writeUInt32LE(crc32(bytes.subarray(0, 60)), 60)
    writeFileSync(file, bytes)
    expect(() => open(directory)).toThrow(FormatVersionError)
  })
})

describe('group commit', () => {
  test('write() is visible at once and durable when it resolves', async () => {
    const log = open(createLog(1))
    const written = log.write([{ kind: 'append', entries: [value(1)] }])
    expect([log.nextIndex, log.durableIndex]).toEqual([2, 1])
    expect(Buffer.from(log.get(1) ?? []).toString()).toBe(value(1).toString())
    await written
    expect(log.durableIndex).toBe(2)
  })

  test('commit() also makes pending writes durable', async () => {
    const directory = createLog(0)
    const log = open(directory)
    const first = log.write([{ kind: 'append', entries: [value(0)] }])
    await new Promise((resolve) => setImmediate(resolve))
    const second = log.write([{ kind: 'append', entries: [value(1)] }])
    log.writeSync([{ kind: 'append', entries: [value(2)] }])
    expect(log.durableIndex).toBe(3)
    cpSync(directory, `${directory}-copy`, { recursive: true })
    expect(texts(open(`${directory}-copy`))).toEqual(expectedTexts(0, 3))
    await Promise.all([first, second])
  })

  test('replaceSuffix lowers durableIndex until the replacement is durable', async () => {
    const log = open(createLog(10))
    const written = log.write([{ kind: 'replaceSuffix', from: 4, entries: [value(4), value(5)] }])
    expect(log.durableIndex).toBe(4)
    await written
    expect(log.durableIndex).toBe(6)
  })

  test('a rejected write changes nothing and does not affect concurrent writes', async () => {
    const log = open(createLog(2))
    const [good, bad] = await Promise.allSettled([
      log.write([{ kind: 'append', entries: [value(2)] }]),
      log.write([{ kind: 'replaceSuffix', from: 9, entries: [value(9)] }]),
    ])
    expect([good?.status, bad?.status, log.nextIndex]).toEqual(['fulfilled', 'rejected', 3])
  })

  test('deleting the tail segment rejects pending writes and poisons the log', async () => {
    needs('POSIX rules for deleting and renaming open files')
    const directory = createLog(1)
    const log = open(directory)
    rmSync(newest(directory))
    const results = await Promise.allSettled(
      [1, 2].map((index) => log.write([{ kind: 'append', entries: [value(index)] }])),
    )
    for (const result of results)
      expect(result).toMatchObject({
        status: 'rejected',
        reason: { inDoubt: true, name: 'WriteFailedError' },
      })
    expect(() => log.writeSync([])).toThrow(PoisonedError)
  })

  test('close() makes all pending writes durable', async () => {
    const directory = createLog(0)
    const log = open(directory)
    const writes = Array.from({ length: 50 }, (_, index) =>
      log.write([{ kind: 'append', entries: [value(index)] }]),
    )
    await new Promise((resolve) => setImmediate(resolve))
    log.close()
    expect(texts(open(directory))).toEqual(expectedTexts(0, 50))
    await Promise.all(writes)
  })

  test('abort() preserves a prefix of the pending writes, even if the log is reopened at once', async () => {
    const directory = createLog(0)
    const log = open(directory)
    const writes = Array.from({ length: 50 }, (_, index) =>
      log.write([{ kind: 'append', entries: [value(index)] }]),
    )
    await new Promise((resolve) => setImmediate(resolve))
    log.abort()
    const reopened = open(directory)
    reopened.writeSync([{ kind: 'append', entries: [Buffer.from('last')] }])
    await Promise.allSettled(writes)
    reopened.close()
    const left = texts(open(directory))
    expect(left).toEqual([...expectedTexts(0, left.length - 1), 'last'])
  })
})

describe('space', () => {
  test('trimming limits disk usage to the live segments and spare files', () => {
    const directory = createLog(0)
    const log = open(directory)
    for (let round = 0; round < 20; round++) {
      for (let at = 0; at < 50; at++) log.writeSync([{ kind: 'append', entries: [value(log.nextIndex)] }])
      log.writeSync([{ kind: 'trim', upTo: log.nextIndex - 10 }])
    }
    log.close()
    // At most two live segments, one preallocated segment, three reserve files and the lock file.
    const sizes = readdirSync(directory).map((name) => statSync(join(directory, name)).size)
    expect(sizes.reduce((sum, size) => sum + size)).toBeLessThanOrEqual(3 * segmentBytes + 3 * 16_384 + 1024)
    expect(texts(open(directory))).toEqual(expectedTexts(990, 1000))
  })

  test('a large metadata value is written once, checksummed, and deleted with its key', () => {
    const directory = createLog(0)
    const log = open(directory)
    const large = Buffer.alloc(100_000, 7)
    log.writeSync([{ kind: 'setMeta', key: 'snapshot', value: large }])
    const files = (): string[] => readdirSync(directory).filter((name) => name.startsWith('value-'))
    const [file] = files()
    for (let index = 0; index < 200; index++) log.writeSync([{ kind: 'append', entries: [value(index)] }])
    expect(files()).toEqual([file])
    expect(log.getMeta('snapshot')).toEqual(new Uint8Array(large))
    log.close()
    modifyByte(join(directory, file ?? ''), 500, (byte) => byte ^ 1)
    const reopened = open(directory)
    expect(() => reopened.getMeta('snapshot')).toThrow(CorruptionError)
    reopened.writeSync([{ kind: 'deleteMeta', key: 'snapshot' }])
    expect(files()).toEqual([])
    reopened.close()
    open(directory).close()
    expect(files()).toEqual([])
  })

  test('stores an entry that is larger than segmentBytes', () => {
    const directory = createLog(1)
    const log = open(directory)
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(100_000, 1), value(2)] }])
    log.close()
    const reopened = open(directory)
    expect(reopened.get(1)).toHaveLength(100_000)
    expect(Buffer.from(reopened.get(2) ?? []).toString()).toBe(value(2).toString())
  })
})

describe('views and copies', () => {
  test('a view of an open log is a read-only snapshot and creates no files', () => {
    const directory = createLog(100)
    const log = open(directory)
    const before = filesIn(directory)
    using view = openLogView(directory)
    log.writeSync([{ kind: 'append', entries: [value(100)] }])
    expect(texts(view)).toEqual(expectedTexts(0, 100))
    expect(Object.keys(filesIn(directory))).toEqual(Object.keys(before))
    expect(() => view.writeSync([{ kind: 'trim', upTo: 1 }])).toThrow(WriteFailedError)
  })

  test('a view reports no corruption while the owner trims the log', () => {
    const directory = createLog(300)
    const log = open(directory)
    using view = openLogView(directory)
    for (let round = 0; round < 20; round++) {
      for (let at = 0; at < 20; at++) log.writeSync([{ kind: 'append', entries: [value(log.nextIndex)] }])
      log.writeSync([{ kind: 'trim', upTo: log.nextIndex - 30 }])
    }
    expect(view.audit()).toEqual([])
  })

  test('a view needs only read permission', () => {
    const directory = createLog(10)
    for (const name of readdirSync(directory)) chmodSync(join(directory, name), 0o444)
    chmodSync(directory, 0o555)
    onTestFinished(() => chmodSync(directory, 0o755))
    using view = openLogView(directory)
    expect(texts(view)).toEqual(expectedTexts(0, 10))
  })

  test('a copy of a closed log can be opened', () => {
    const directory = createLog(100)
    const copy = join(temporaryDirectory(), 'copy')
    mkdirSync(copy)
    cpSync(directory, copy, { recursive: true })
    expect(texts(open(copy))).toEqual(expectedTexts(0, 100))
  })
})

test('rejects a second owner and reports the pid of the first', () => {
  const directory = createLog(1)
  open(directory)
  const error = caught(() => open(directory)) as LogLockedError
  expect(error).toBeInstanceOf(LogLockedError)
  expect(error.owner?.pid).toBe(process.pid)
})

function caught(body: () => unknown): unknown {
  try {
    body()
  } catch (error) {
    return error
  }
  throw new Error('Expected the call to throw')
}

/** Maps file names to contents, omitting the temporary files of background preallocation. */
function filesIn(directory: string): Record<string, string> {
  const names = readdirSync(directory).filter((name) => !name.startsWith('new-'))
  return Object.fromEntries(
    names.map((name) => [name, readFileSync(join(directory, name)).toString('latin1')]),
  )
}
