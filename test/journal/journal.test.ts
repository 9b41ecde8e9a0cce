/** A log in its files: what a crash leaves, what damage is, and what is never taken for a log. */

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
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { describe, expect, onTestFinished, test } from 'vitest'
import {
  CorruptionError,
  FormatVersionError,
  LogLockedError,
  LogNotFoundError,
  PoisonedError,
  WriteFailedError,
} from '../../src/base/index.ts'
import { Path } from '../../src/files/index.ts'
import { listSegments, segmentName } from '../../src/journal/index.ts'
import { FileStateMachine } from '../../src/kv/index.ts'
import { type LogStore, openLog, openLogView } from '../../src/log/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

const segmentBytes = 4096
const value = (index: number): Buffer => Buffer.from(`entry ${index} `.repeat(8))

function open(directory: string, create = false): LogStore {
  const log = openLog(directory, { create, segmentBytes })
  onTestFinished(() => log.abandon())
  return log
}

/** A log of `count` entries, one a commit, left as `how` leaves it. */
function logOf(count: number, how: 'close' | 'abandon' = 'close'): string {
  const directory = join(temporaryDirectory(), 'log')
  const log = open(directory, true)
  log.commit([{ kind: 'setMeta', key: 'mark', value: Buffer.from('every segment has this') }])
  for (let index = 0; index < count; index++) log.commit([{ kind: 'append', entries: [value(index)] }])
  log[how]()
  return directory
}

const texts = (log: LogStore): string[] =>
  Array.from(log.entries(), (entry) => Buffer.from(entry.value).toString())
const expectedTexts = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, at) => value(from + at).toString())

/** The file of the last segment that has `text`. */
function fileWith(directory: string, text: string): string {
  const paths = listSegments(new Path(directory)).map((sequence) => join(directory, segmentName(sequence)))
  return paths.findLast((path) => readFileSync(path).includes(text)) ?? 'none'
}

/** The file of the segment that the next commit goes to: each has a value of metadata in it. */
const newest = (directory: string): string => fileWith(directory, 'every segment has this')

function change(file: string, at: number, to: (byte: number) => number): void {
  const bytes = readFileSync(file)
  bytes[at] = to(bytes[at] ?? 0)
  writeFileSync(file, bytes)
}

/** Where the last record that has `text` has it. */
const placeOf = (file: string, text: string): number => readFileSync(file).lastIndexOf(text)

describe('a store never appears out of nothing', () => {
  test('nothing is created without `create`', () => {
    const directory = join(temporaryDirectory(), 'log')
    expect(() => open(directory)).toThrow(LogNotFoundError)
    expect(() => readdirSync(directory)).toThrow('ENOENT')
  })

  test('a log whose segments are gone is damaged, also with `create`', () => {
    const directory = logOf(3)
    for (const sequence of listSegments(new Path(directory))) rmSync(join(directory, segmentName(sequence)))
    expect(() => open(directory)).toThrow(CorruptionError)
    expect(() => open(directory, true)).toThrow(/all of its segments are missing/)
  })

  test('what a crash during creation leaves is no log, and the next first start goes on', () => {
    const directory = logOf(0)
    for (const sequence of listSegments(new Path(directory))) rmSync(join(directory, segmentName(sequence)))
    writeFileSync(join(directory, 'holdfast.lock'), '')
    expect(() => open(directory)).toThrow(LogNotFoundError)
    expect(open(directory, true).nextIndex).toBe(0)
  })

  test('the directory of another kind of store is named', async () => {
    const directory = temporaryDirectory()
    writeFileSync(join(directory, 'data.mdb'), '')
    expect(() => open(directory, true)).toThrow(/holdfast\/lmdb/)
    const state = temporaryDirectory()
    const machine = new FileStateMachine(state, { create: true })
    await machine.open()
    await machine.close()
    for (const create of [true, false])
      expect(() => open(state, create)).toThrow(/No log "log" is in .*: a state machine is/)
  })
})

describe('torn or damaged', () => {
  test('a record that a crash cut short is dropped, and with it all that was written at once', () => {
    const directory = logOf(5, 'abandon')
    const file = newest(directory)
    change(file, placeOf(file, 'entry 4'), (byte) => byte ^ 1)
    const log = open(directory)
    expect(texts(log)).toEqual(expectedTexts(0, 4))
    log.commit([{ kind: 'append', entries: [value(4)] }])
    log.close()
    expect(texts(open(directory))).toEqual(expectedTexts(0, 5))
  })

  test('after a clean close nothing is torn: the same change is damage', () => {
    const directory = logOf(5)
    const file = newest(directory)
    change(file, placeOf(file, 'entry 4'), (byte) => byte ^ 1)
    expect(() => open(directory)).toThrow(CorruptionError)
  })

  test('nor when nothing is left of the end of a closed log, whoever opens it first', () => {
    const directory = logOf(5)
    const file = newest(directory)
    const bytes = readFileSync(file)
    bytes.fill(0, placeOf(file, 'entry 3') - 64)
    writeFileSync(file, bytes)
    for (let attempt = 0; attempt < 2; attempt++) expect(() => open(directory)).toThrow(CorruptionError)
    expect(() => openLogView(directory)).toThrow(CorruptionError)
  })

  test('what a later record proves is damage, told with file and offset', () => {
    const directory = logOf(5, 'abandon')
    const file = newest(directory)
    change(file, placeOf(file, 'entry 2'), (byte) => byte ^ 1)
    const error = caught(() => open(directory)) as CorruptionError
    expect(error).toBeInstanceOf(CorruptionError)
    expect(error.file).toBe(file.split('/').at(-1))
    expect(error.offset).toBeGreaterThan(0)
  })

  test('pieces of a commit that was cut short are never taken for records later', async () => {
    const directory = logOf(1, 'abandon')
    const log = open(directory)
    // One write of three records.
    await Promise.all([1, 2, 3].map((index) => log.write([{ kind: 'append', entries: [value(index)] }])))
    log.abandon()
    const file = newest(directory)
    change(file, placeOf(file, 'entry 1'), (byte) => byte ^ 1)
    const again = open(directory)
    expect(texts(again)).toEqual(expectedTexts(0, 1))
    // As long as the first lost one, so that the second would follow it.
    again.commit([{ kind: 'append', entries: [value(1)] }])
    again.abandon()
    expect(texts(open(directory))).toEqual(expectedTexts(0, 2))
  })

  test('an entry of an older segment that was changed is told, and its neighbours can be read', () => {
    const directory = logOf(200)
    const file = fileWith(directory, 'entry 50 ')
    change(file, placeOf(file, 'entry 50 '), (byte) => byte ^ 1)
    const log = open(directory)
    expect(() => log.get(50)).toThrow(CorruptionError)
    expect(Buffer.from(log.get(49) ?? []).toString()).toBe(value(49).toString())
    expect(Buffer.from(log.get(51) ?? []).toString()).toBe(value(51).toString())
    expect(log.audit()).toMatchObject([{ kind: 'corrupt', index: 50 }])
  })

  test('an entry that was replaced does not come back when the new one is damaged', () => {
    const directory = logOf(3)
    const log = open(directory)
    log.commit([{ kind: 'replaceSuffix', from: 1, entries: [Buffer.from('the new one')] }])
    for (let index = 2; index < 100; index++) log.commit([{ kind: 'append', entries: [value(index)] }])
    log.close()
    const file = fileWith(directory, 'the new one')
    const text = placeOf(file, 'the new one')
    // The record's head, what it changes, where its entries go, and the entry.
    for (let at = text - 88; at <= text; at++) {
      change(file, at, (byte) => byte ^ 1)
      expect(() => openLogView(directory).get(1), `byte ${at - text}`).toThrow(CorruptionError)
      change(file, at, (byte) => byte ^ 1)
    }
    expect(openLogView(directory).get(1)).toEqual(new Uint8Array(Buffer.from('the new one')))
  })

  test('nor behind a gap, when an entry before the gap was read first', () => {
    const directory = logOf(3)
    const log = open(directory)
    log.commit([
      { kind: 'compact', index: 5 },
      { kind: 'append', entries: [value(5)] },
    ])
    log.commit([{ kind: 'replaceSuffix', from: 5, entries: [Buffer.from('the new one')] }])
    for (let index = 6; index < 100; index++) log.commit([{ kind: 'append', entries: [value(index)] }])
    log.close()
    const file = fileWith(directory, 'the new one')
    change(file, placeOf(file, 'the new one'), (byte) => byte ^ 1)
    expect(() => [...openLogView(directory).entries()]).toThrow(CorruptionError)
  })

  test('a record whose head is damaged hides no other, where nothing was replaced', () => {
    const directory = logOf(200)
    const file = fileWith(directory, 'entry 50 ')
    change(file, placeOf(file, 'entry 50 ') - 40, (byte) => byte ^ 1)
    expect(openLogView(directory).audit()).toMatchObject([{ kind: 'corrupt', index: 50 }])
  })
})

test('reading goes on behind an entry whose segment has left memory meanwhile', () => {
  const log = open(logOf(0))
  log.commit([{ kind: 'append', entries: Array.from({ length: 10 }, (_, index) => value(index)) }])
  expect(log.read(0, 1)).toHaveLength(1)
  // Later segments use its memory again.
  for (let index = 10; index < 200; index++) log.commit([{ kind: 'append', entries: [value(index)] }])
  expect(Buffer.from(log.get(1) ?? []).toString()).toBe(value(1).toString())
})

describe('files that are not what they were', () => {
  const cases: readonly (readonly [string, (directory: string) => void])[] = [
    ['an older segment is missing', (directory) => rmSync(join(directory, segmentName(2)))],
    ['the newest segment is missing', (directory) => rmSync(newest(directory))],
    [
      'the newest segment is missing, and the one made ready',
      (directory) => {
        for (const sequence of listSegments(new Path(directory)).slice(-2))
          rmSync(join(directory, segmentName(sequence)))
      },
    ],
    ['the newest segment was cut', (directory) => truncateSync(newest(directory), 2048)],
    ['the newest segment is longer than it says', (directory) => appendFileSync(newest(directory), 'more')],
    [
      'the newest segment has another name',
      (directory) => renameSync(newest(directory), join(directory, segmentName(99))),
    ],
    [
      'the newest segment is another log’s',
      (directory) => copyFileSync(newest(logOf(200)), newest(directory)),
    ],
  ]
  test.each(cases)('%s', (_, harm) => {
    const directory = logOf(200)
    harm(directory)
    const before = filesIn(directory)
    expect(() => open(directory)).toThrow(CorruptionError)
    expect(filesIn(directory)).toEqual(before)
  })

  test('an older segment that was cut, or is another log’s, is found when it is read', () => {
    for (const harm of [
      (file: string) => truncateSync(file, 100),
      (file: string) => copyFileSync(join(logOf(200), segmentName(2)), file),
    ]) {
      const directory = logOf(200)
      harm(join(directory, segmentName(2)))
      const log = open(directory)
      expect(() => texts(log)).toThrow(CorruptionError)
      log.close()
    }
  })

  test('a newer format is named', () => {
    const directory = logOf(1)
    const file = newest(directory)
    const bytes = readFileSync(file)
    bytes.writeUInt32LE(9, 8)
    bytes.writeUInt32LE(crc32(bytes.subarray(0, 60)), 60)
    writeFileSync(file, bytes)
    expect(() => open(directory)).toThrow(FormatVersionError)
  })
})

describe('writes share a flush, and keep their order', () => {
  test('what write() was given can be read at once, and is on disk when it resolves', async () => {
    const log = open(logOf(1))
    const written = log.write([{ kind: 'append', entries: [value(1)] }])
    expect([log.nextIndex, log.durableIndex]).toEqual([2, 1])
    expect(Buffer.from(log.get(1) ?? []).toString()).toBe(value(1).toString())
    await written
    expect(log.durableIndex).toBe(2)
  })

  test('commit() makes what waits durable too', async () => {
    const directory = logOf(0)
    const log = open(directory)
    const first = log.write([{ kind: 'append', entries: [value(0)] }])
    await new Promise((resolve) => setImmediate(resolve))
    const second = log.write([{ kind: 'append', entries: [value(1)] }])
    log.commit([{ kind: 'append', entries: [value(2)] }])
    expect(log.durableIndex).toBe(3)
    cpSync(directory, `${directory}-copy`, { recursive: true })
    expect(texts(open(`${directory}-copy`))).toEqual(expectedTexts(0, 3))
    await Promise.all([first, second])
  })

  test('a replaced entry is not durable before its replacement is', async () => {
    const log = open(logOf(10))
    const written = log.write([{ kind: 'replaceSuffix', from: 4, entries: [value(4), value(5)] }])
    expect(log.durableIndex).toBe(4)
    await written
    expect(log.durableIndex).toBe(6)
  })

  test('a refused write changes nothing, and the others go on', async () => {
    const log = open(logOf(2))
    const [good, bad] = await Promise.allSettled([
      log.write([{ kind: 'append', entries: [value(2)] }]),
      log.write([{ kind: 'replaceSuffix', from: 9, entries: [value(9)] }]),
    ])
    expect([good?.status, bad?.status, log.nextIndex]).toEqual(['fulfilled', 'rejected', 3])
  })

  test('when the file is removed under a running log, whoever waits is told, and nothing is written any more', async () => {
    const directory = logOf(1)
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
    expect(() => log.commit([])).toThrow(PoisonedError)
  })

  test('close() in the middle of writes leaves all of them on disk', async () => {
    const directory = logOf(0)
    const log = open(directory)
    const writes = Array.from({ length: 50 }, (_, index) =>
      log.write([{ kind: 'append', entries: [value(index)] }]),
    )
    await new Promise((resolve) => setImmediate(resolve))
    log.close()
    expect(texts(open(directory))).toEqual(expectedTexts(0, 50))
    await Promise.all(writes)
  })

  test('abandon() in the middle of writes leaves the first of them, whoever opens the log right after', async () => {
    const directory = logOf(0)
    const log = open(directory)
    const writes = Array.from({ length: 50 }, (_, index) =>
      log.write([{ kind: 'append', entries: [value(index)] }]),
    )
    await new Promise((resolve) => setImmediate(resolve))
    log.abandon()
    const again = open(directory)
    again.commit([{ kind: 'append', entries: [Buffer.from('last')] }])
    await Promise.allSettled(writes)
    again.close()
    const left = texts(open(directory))
    expect(left).toEqual([...expectedTexts(0, left.length - 1), 'last'])
  })
})

describe('space', () => {
  test('trimmed segments go, and the log is as large as what it holds and a few spare files', () => {
    const directory = logOf(0)
    const log = open(directory)
    for (let round = 0; round < 20; round++) {
      for (let at = 0; at < 50; at++) log.commit([{ kind: 'append', entries: [value(log.nextIndex)] }])
      log.commit([{ kind: 'trim', upTo: log.nextIndex - 10 }])
    }
    log.close()
    // The entries lie in one or two segments; one is ready, and three are the reserve.
    const sizes = readdirSync(directory).map((name) => statSync(join(directory, name)).size)
    expect(sizes.reduce((sum, size) => sum + size)).toBeLessThanOrEqual(3 * segmentBytes + 3 * 16_384 + 512)
    expect(texts(open(directory))).toEqual(expectedTexts(990, 1000))
  })

  test('a large value of metadata is written once, and goes when it is replaced', () => {
    const directory = logOf(0)
    const log = open(directory)
    const large = Buffer.alloc(100_000, 7)
    log.commit([{ kind: 'setMeta', key: 'snapshot', value: large }])
    const files = (): string[] => readdirSync(directory).filter((name) => name.startsWith('value-'))
    const [file] = files()
    for (let index = 0; index < 200; index++) log.commit([{ kind: 'append', entries: [value(index)] }])
    expect(files()).toEqual([file])
    expect(log.getMeta('snapshot')).toEqual(new Uint8Array(large))
    log.close()
    change(join(directory, file ?? ''), 500, (byte) => byte ^ 1)
    const again = open(directory)
    expect(() => again.getMeta('snapshot')).toThrow(CorruptionError)
    again.commit([{ kind: 'deleteMeta', key: 'snapshot' }])
    expect(files()).toEqual([])
    again.close()
    open(directory).close()
    expect(files()).toEqual([])
  })

  test('an entry that is larger than a segment gets one of its size', () => {
    const directory = logOf(1)
    const log = open(directory)
    log.commit([{ kind: 'append', entries: [Buffer.alloc(100_000, 1), value(2)] }])
    log.close()
    const again = open(directory)
    expect(again.get(1)).toHaveLength(100_000)
    expect(Buffer.from(again.get(2) ?? []).toString()).toBe(value(2).toString())
  })
})

describe('anybody may look', () => {
  test('a view beside a running owner shows a prefix, and creates nothing', () => {
    const directory = logOf(100)
    const log = open(directory)
    const before = filesIn(directory)
    using view = openLogView(directory)
    log.commit([{ kind: 'append', entries: [value(100)] }])
    expect(texts(view)).toEqual(expectedTexts(0, 100))
    expect(Object.keys(filesIn(directory))).toEqual(Object.keys(before))
    expect(() => view.commit([{ kind: 'trim', upTo: 1 }])).toThrow(WriteFailedError)
  })

  test('a healthy log that its owner trims is never called damaged', () => {
    const directory = logOf(300)
    const log = open(directory)
    using view = openLogView(directory)
    for (let round = 0; round < 20; round++) {
      for (let at = 0; at < 20; at++) log.commit([{ kind: 'append', entries: [value(log.nextIndex)] }])
      log.commit([{ kind: 'trim', upTo: log.nextIndex - 30 }])
    }
    expect(view.audit()).toEqual([])
  })

  test('a log whose files may not be written can be looked at', () => {
    const directory = logOf(10)
    for (const name of readdirSync(directory)) chmodSync(join(directory, name), 0o444)
    chmodSync(directory, 0o555)
    onTestFinished(() => chmodSync(directory, 0o755))
    using view = openLogView(directory)
    expect(texts(view)).toEqual(expectedTexts(0, 10))
  })

  test('the copy of a closed log is a log', () => {
    const directory = logOf(100)
    const copy = join(temporaryDirectory(), 'copy')
    mkdirSync(copy)
    cpSync(directory, copy, { recursive: true })
    expect(texts(open(copy))).toEqual(expectedTexts(0, 100))
  })
})

test('a second owner is refused, and told who the first one is', () => {
  const directory = logOf(1)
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
  throw new Error('Nothing was thrown')
}

/** Names and contents. */
/** Without those that a thread is still filling, or removing. */
function filesIn(directory: string): Record<string, string> {
  const names = readdirSync(directory).filter((name) => !name.startsWith('new-'))
  return Object.fromEntries(
    names.map((name) => [name, readFileSync(join(directory, name)).toString('latin1')]),
  )
}
