/** Tests how much a log with the default options allocates and reads. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, onTestFinished, test, vi } from 'vitest'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { decorate, nodeFileSystem, type OpenFile, Path } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { listSegments, segmentName } from '../../../src/storage/journal/index.ts'
import { type LogStore, openLog } from '../../../src/storage/log/index.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

const kibibyte = 1024
const mebibyte = 1024 * kibibyte

function open(fileSystem: SimulatedDisk, segmentBytes?: number): LogStore {
  const log = openLog('/log', { fileSystem, create: true, segmentBytes })
  onTestFinished(() => log.abort())
  return log
}

const entry = (index: number, bytes: number): Buffer => Buffer.alloc(bytes, `${index},`)

function append(log: LogStore, bytes: number, count = 1): void {
  const entries = Array.from({ length: count }, (_, at) => entry(log.nextIndex + at, bytes))
  log.writeSync([{ kind: 'append', entries }])
}

/** Returns a function that reports the number of bytes read or written since this call. */
function countBytes(disk: SimulatedDisk, counted: 'read' | 'write'): () => number {
  let bytes = 0
  disk.onCall = ({ syscall, range }) => {
    if (syscall === counted && range !== undefined) bytes += range.to - range.from
    return undefined
  }
  return () => bytes
}

test('a small log takes less than 1 MiB of disk, and opening it loads less than 256 KiB', async () => {
  const disk = new SimulatedDisk()
  const log = open(disk)
  for (let count = 0; count < 100; count++) append(log, 256)
  await disk.idle()
  expect(disk.usedBytes).toBeLessThan(mebibyte)
  log.close()
  const bytesRead = countBytes(disk, 'read')
  open(disk)
  expect(bytesRead()).toBeLessThan(256 * kibibyte)
})

test('segments double up to 4 MiB, even if the log is always trimmed', async () => {
  const disk = new SimulatedDisk()
  const log = open(disk)
  const directory = new Path('/log', disk)
  const sizes = new Map<number, number | undefined>()
  while (sizes.size < 8) {
    append(log, 30 * kibibyte)
    log.writeSync([{ kind: 'trim', upTo: log.nextIndex }])
    await disk.idle()
    for (const sequence of listSegments(directory))
      sizes.set(sequence, directory.join(segmentName(sequence)).stat()?.size)
  }
  expect([...sizes.values()]).toEqual([64, 128, 256, 512, 1024, 2048, 4096, 4096].map((n) => n * kibibyte))
})

test.each([0, 3, 10, 30])(
  'a log of %i entries keeps voting on a full disk while it is small',
  async (count) => {
    const disk = new SimulatedDisk()
    let log = open(disk)
    while (log.nextIndex < count) append(log, 30 * kibibyte)
    await disk.idle()
    const fillDisk = (): void => {
      disk.capacityBytes = disk.usedBytes
    }
    fillDisk()
    expect(() => {
      for (;;) append(log, 30 * kibibyte)
    }).toThrow(expect.objectContaining({ reason: 'no_space' }))
    // These votes need more space than the whole reserve has.
    for (let vote = 1; vote <= 3000; vote++) {
      fillDisk()
      log.writeSync([{ kind: 'setMeta', key: 'vote', value: entry(vote, 300) }])
      if (vote % 1000 > 0) continue
      log.close()
      log = open(disk)
      expect(Buffer.from(log.getMeta('vote') ?? [])).toEqual(entry(vote, 300))
    }
    disk.capacityBytes = Number.POSITIVE_INFINITY
    append(log, 30 * kibibyte)
  },
)

test.each([
  { bytes: 1000, perCommit: 1, maxBytes: 32 * kibibyte },
  { bytes: 256, perCommit: 1000, maxBytes: 20 * kibibyte },
  { bytes: 500 * kibibyte, perCommit: 1, maxBytes: 640 * kibibyte },
])('only the first read of $bytes bytes scans a sealed segment', ({ bytes, perCommit, maxBytes }) => {
  const disk = new SimulatedDisk()
  const written = open(disk, 4 * mebibyte)
  while (written.nextIndex * bytes < 4 * mebibyte) append(written, bytes, perCommit)
  const count = written.nextIndex
  written.close()
  using log = open(disk)
  log.read(0, 1)
  for (const fraction of [0.85, 0.31]) {
    const index = Math.floor(fraction * count)
    const bytesRead = countBytes(disk, 'read')
    expect(compareBytes(Buffer.concat(log.read(index, index + 1)), entry(index, bytes))).toBe(0)
    expect(bytesRead()).toBeGreaterThan(bytes)
    expect(bytesRead()).toBeLessThan(maxBytes)
  }
})

/** Appends 1 MiB, and trims what the previous call appended. */
async function appendAndTrim(log: LogStore, method: 'writeSync' | 'write'): Promise<void> {
  const upTo = log.nextIndex
  for (let count = 0; count < 128; count++)
    await log[method]([{ kind: 'append', entries: [entry(0, 8 * kibibyte)] }])
  await log[method]([{ kind: 'trim', upTo }])
}

test.each(['writeSync', 'write'] as const)(
  'a log that is trimmed steadily writes each byte once: %s',
  async (method) => {
    const disk = new SimulatedDisk()
    const log = open(disk, 64 * kibibyte)
    for (let cycle = 0; cycle < 3; cycle++) await appendAndTrim(log, method)
    let bytes = 0
    disk.onCall = ({ syscall, range }) => {
      if (syscall === 'write' && range !== undefined) bytes += range.to - range.from
      return undefined
    }
    for (let cycle = 0; cycle < 4; cycle++) await appendAndTrim(log, method)
    expect(bytes / (4 * mebibyte)).toBeGreaterThan(1)
    expect(bytes / (4 * mebibyte)).toBeLessThan(1.1)
  },
)

test.each([
  ['is idle', (disk: SimulatedDisk) => disk.advanceTime(35_000)],
  ['is closed', (_: SimulatedDisk, log: LogStore) => log.close()],
  [
    'is short of space',
    (disk: SimulatedDisk) => {
      disk.capacityBytes = 0
      disk.advanceTime(2000)
    },
  ],
])('a log deletes its spare segments when it %s', async (_, act) => {
  const disk = new SimulatedDisk()
  const log = open(disk, 64 * kibibyte)
  await appendAndTrim(log, 'write')
  await log.write([{ kind: 'trim', upTo: log.nextIndex }])
  await disk.idle()
  expect(log.stats().sizeBytes).toBeGreaterThan(mebibyte)
  act(disk, log)
  await vi.waitFor(() => expect(listSegments(new Path('/log', disk))).toHaveLength(2))
})

test('an idle log frees its buffers without a garbage collection, and stays usable', async () => {
  setFlagsFromString('--expose-gc')
  const collectGarbage: () => void = runInNewContext('gc')
  const disk = new SimulatedDisk()
  const log = open(disk, 4 * mebibyte)
  for (let count = 0; count < 9; count++) append(log, mebibyte)
  // The read cursor refers to the buffer of the last segment.
  log.get(8)
  await disk.idle()
  // Leave no garbage whose collection could be mistaken for the result.
  collectGarbage()
  collectGarbage()
  const before = process.memoryUsage().arrayBuffers
  disk.advanceTime(4000)
  expect(before - process.memoryUsage().arrayBuffers).toBeGreaterThan(7.5 * mebibyte)
  append(log, 100)
  expect(
    compareBytes(Buffer.concat(log.read(8, 10)), Buffer.concat([entry(8, mebibyte), entry(9, 100)])),
  ).toBe(0)
})

test('commits of 4 MiB are written once, and their larger segments block no vote on a full disk', async () => {
  const disk = new SimulatedDisk({ capacityBytes: 4096 * mebibyte })
  const log = open(disk)
  const entries = [Buffer.alloc(4 * mebibyte)]
  const write = async (count: number) => {
    for (let at = 0; at < count; at++)
      await log.write([
        { kind: 'trim', upTo: log.nextIndex },
        { kind: 'append', entries },
      ])
    await disk.idle()
  }
  await write(21)
  const bytesWritten = countBytes(disk, 'write')
  await write(7)
  expect(bytesWritten()).toBeLessThan(1.1 * 7 * 4 * mebibyte)
  disk.capacityBytes = 0
  await expect(async () => {
    for (;;) await log.write([{ kind: 'append', entries }])
  }).rejects.toMatchObject({ reason: 'no_space', inDoubt: false })
  for (let vote = 0; vote < 1500; vote++)
    await log.write([{ kind: 'setMeta', key: 'vote', value: entry(vote, 4000) }])
})

test('a segment is filled in the background with little data in each flush', async () => {
  const disk = new SimulatedDisk()
  const log = open(disk, 4 * mebibyte)
  const flushedBytes: number[] = []
  let bytes = 0
  disk.onCall = ({ syscall, path, range }) => {
    if (!path.includes('/new-')) return undefined
    if (range !== undefined) bytes += range.to - range.from
    if (syscall === 'fsync') flushedBytes.push(bytes)
    return undefined
  }
  while (log.nextIndex < 50) await log.write([{ kind: 'append', entries: [entry(0, 100 * kibibyte)] }])
  await disk.idle()
  expect(flushedBytes).toEqual(Array.from({ length: 16 }, (_, step) => (step + 1) * 256 * kibibyte))
})

test('the fill of a segment keeps pace with large commits', async () => {
  const disk = new SimulatedDisk()
  const log = open(disk, 4 * mebibyte)
  let flushes = 0
  disk.onCall = ({ syscall, path }) => {
    if (syscall === 'fsync' && path.includes('/new-')) flushes += 1
    return undefined
  }
  while (log.nextIndex < 5) await log.write([{ kind: 'append', entries: [entry(0, mebibyte)] }])
  await disk.idle()
  expect(flushes).toBe(2)
})

test('hundreds of logs keep at most 128 files open for reads, and none once they are trimmed', () => {
  const reading = new Set<OpenFile>()
  const fileSystem = decorate(nodeFileSystem, {
    openSync(path, mode) {
      const file = nodeFileSystem.openSync(path, mode)
      if (mode === 'read') reading.add(file)
      return decorate(file, {
        closeSync() {
          reading.delete(file)
          file.closeSync()
        },
      })
    },
  })
  const root = fastDirectory()
  const logs = Array.from({ length: 200 }, (_, at) =>
    openLog(`${root}/${at}`, { fileSystem, create: true, segmentBytes: 4096 }),
  )
  for (const log of logs) onTestFinished(() => log.close())
  for (const log of logs) while (log.nextIndex < 3) append(log, 3000)
  for (const log of [...logs, ...logs])
    for (const index of [1, 0]) expect(compareBytes(entry(index, 3000), log.get(index) as Uint8Array)).toBe(0)
  expect(reading.size).toBeGreaterThan(1)
  expect(reading.size).toBeLessThanOrEqual(128)
  for (const log of logs) log.writeSync([{ kind: 'trim', upTo: 2 }])
  expect(reading.size).toBe(0)
})

test('an idle log closes the file of a read', async () => {
  const disk = new SimulatedDisk()
  const log = open(disk, 4096)
  while (log.nextIndex < 3) append(log, 3000)
  await disk.idle()
  disk.advanceTime(60_000)
  await disk.idle()
  const before = disk.openFiles
  log.get(0)
  expect(disk.openFiles).toBe(before + 1)
  disk.advanceTime(2000)
  expect(disk.openFiles).toBe(before)
})

test.each([100, 300])('reads of at most %i KiB fetch each large entry once', (limit) => {
  const disk = new SimulatedDisk()
  const log = open(disk, mebibyte)
  while (log.nextIndex < 16) log.writeSync([{ kind: 'append', entries: [entry(0, 200 * kibibyte)] }])
  const bytesRead = countBytes(disk, 'read')
  for (let from = 0; from < 10;) from += log.read(from, 10, { maxBytes: limit * kibibyte }).length
  expect(bytesRead() / (200 * kibibyte)).toBeCloseTo(10, 1)
})
