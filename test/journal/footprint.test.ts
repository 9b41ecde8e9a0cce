/** Tests how much a log with the default options allocates and reads. */
import { expect, onTestFinished, test } from 'vitest'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { Path } from '../../src/files/index.ts'
import { listSegments, segmentName } from '../../src/journal/index.ts'
import { type LogStore, openLog } from '../../src/log/index.ts'

const kibibyte = 1024
const mebibyte = 1024 * kibibyte

function open(fileSystem: SimulatedDisk, segmentBytes?: number): LogStore {
  const log = openLog('/log', { fileSystem, create: true, segmentBytes })
  onTestFinished(() => log.simulateCrash())
  return log
}

const entry = (index: number, bytes: number): Buffer => Buffer.alloc(bytes, `${index},`)

function append(log: LogStore, bytes: number, count = 1): void {
  const entries = Array.from({ length: count }, (_, at) => entry(log.nextIndex + at, bytes))
  log.commit([{ kind: 'append', entries }])
}

/** Returns a function that reports the number of bytes read since this call. */
function countReads(disk: SimulatedDisk): () => number {
  let bytes = 0
  disk.onCall = ({ syscall, range }) => {
    if (syscall === 'read' && range !== undefined) bytes += range.to - range.from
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
  const bytesRead = countReads(disk)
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
    log.commit([{ kind: 'trim', upTo: log.nextIndex }])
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
      log.commit([{ kind: 'setMeta', key: 'vote', value: entry(vote, 300) }])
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
  { bytes: 1000, perCommit: 1, maxBytes: 128 * kibibyte },
  { bytes: 256, perCommit: 1000, maxBytes: 512 * kibibyte },
  { bytes: 500 * kibibyte, perCommit: 1, maxBytes: 640 * kibibyte },
])('a cold read of $bytes bytes loads a fraction of its segment', ({ bytes, perCommit, maxBytes }) => {
  const disk = new SimulatedDisk()
  const written = open(disk, 4 * mebibyte)
  while (written.nextIndex * bytes < 4 * mebibyte) append(written, bytes, perCommit)
  const count = written.nextIndex
  written.close()
  for (const fraction of [0, 0.31, 0.85]) {
    const index = Math.floor(fraction * count)
    const log = open(disk)
    const bytesRead = countReads(disk)
    expect(Buffer.concat(log.read(index, index + 1)).equals(entry(index, bytes))).toBe(true)
    expect(bytesRead()).toBeGreaterThan(bytes)
    expect(bytesRead()).toBeLessThan(maxBytes)
    log.close()
  }
})
