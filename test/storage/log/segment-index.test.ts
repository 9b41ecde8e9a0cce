/** What the index in a seal saves and costs. `test/storage/model/segment-index.model.slow.ts` attacks its content. */
import { basename } from 'node:path'
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  type LogStore,
  openLog,
  openSharedLog,
  SharedJournal,
  type SharedJournalOptions,
} from '../../../src/api/holdfast.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { decorate, Path } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { sealsOf } from '../../support/seals.ts'

const kibibyte = 1024
const directory = '/store'
const append = (count: number, bytes: number) =>
  [{ kind: 'append', entries: Array.from({ length: count }, () => new Uint8Array(bytes)) }] as const

function bytesReadBy(disk: SimulatedDisk, work: () => void): number {
  let bytes = 0
  disk.onCall = ({ syscall, range }) => {
    if (syscall === 'read' && range !== undefined) bytes += range.to - range.from
    return undefined
  }
  work()
  disk.onCall = undefined
  return bytes
}

const open = {
  log(options: SharedJournalOptions) {
    const log = openLog(directory, { ...options, create: true })
    return { log, owner: log }
  },
  'shared journal'(options: SharedJournalOptions) {
    const owner = SharedJournal.open(directory, { ...options, create: true })
    return { log: openSharedLog(owner, 'a', { create: true }), owner }
  },
}

describe.for(['log', 'shared journal'] as const)('a %s', (kind) => {
  test('gives each segment an index, whatever its commits, idle periods and restarts', () => {
    let disk = new SimulatedDisk()
    for (let life = 0; life < 4; life++, disk = disk.kill()) {
      const { log } = open[kind]({ fileSystem: disk, segmentBytes: 64 * kibibyte })
      for (let commit = 1; commit <= 400; commit++) {
        log.writeSync(append(1 + (commit % 3), commit === 300 ? 100_000 : commit % 50 === 0 ? 9000 : 10))
        if (commit % 7 === 0) log.writeSync([{ kind: 'setMeta', key: 'vote', value: new Uint8Array(200) }])
        if (commit % 150 === 0) disk.advanceTime(5000)
      }
    }
    const seals = sealsOf(new Path(directory, disk), kind)
    expect(seals.length).toBeGreaterThan(8)
    expect(seals.filter(({ rows }) => rows.length === 0)).toEqual([])
  })

  test('scans a segment whose seal cannot be read', () => {
    const disk = new SimulatedDisk()
    const options = { fileSystem: disk, segmentBytes: 64 * kibibyte }
    const first = open[kind](options)
    for (let commit = 0; commit < 20; commit++) first.log.writeSync(append(10, 1000))
    first.owner.close()
    const seals = sealsOf(new Path(directory, disk), kind)
    let failures = 0
    disk.onCall = ({ syscall, path, range }) => {
      const isSeal = seals.some(
        ({ file, offset }) => path.endsWith(basename(file.absolute)) && range?.from === offset,
      )
      if (syscall !== 'read' || !isSeal) return undefined
      failures += 1
      return { kind: 'error', code: 'EIO' }
    }
    const { log, owner } = open[kind](options)
    expect(log.read(0, 200)).toHaveLength(200)
    expect(failures).toBeGreaterThanOrEqual(3)
    owner.close()
  })
})

test('opening a shared journal reads its tail, its next file and about a hundredth of the rest', () => {
  const running = new SimulatedDisk()
  const segmentBytes = 512 * kibibyte
  const journal = SharedJournal.open(directory, { fileSystem: running, create: true, segmentBytes })
  const logs = Array.from({ length: 20 }, (_, at) => openSharedLog(journal, `${at}`, { create: true }))
  for (let round = 0; round < 300; round++) {
    for (const log of logs) log.stage(append(10, 256))
    logs[0]?.flushSync()
  }
  const usedBytes = logs[0]?.stats().usedBytes ?? 0
  const fileSystem = running.kill()
  journal.abort()
  expect(usedBytes).toBeGreaterThan(30 * segmentBytes)
  expect(bytesReadBy(fileSystem, () => SharedJournal.open(directory, { fileSystem }).abort())).toBeLessThan(
    2 * segmentBytes + usedBytes / 40,
  )
})

test('opening a shared journal needs no descriptor for each segment', () => {
  const disk = new SimulatedDisk()
  const options = { fileSystem: disk, segmentBytes: 16 * kibibyte }
  const { log, owner } = open['shared journal'](options)
  for (let commit = 0; commit < 60; commit++) log.writeSync(append(1, 12_000))
  owner.close()
  disk.onCall = ({ syscall }) =>
    syscall === 'open' && disk.openFiles >= 12 ? { kind: 'error', code: 'EMFILE' } : undefined
  using journal = SharedJournal.open(directory, options)
  expect(openSharedLog(journal, 'a').nextIndex).toBe(60)
})

test.for([1, 10, 250])(
  'a first read in a single log of commits with %i entries reads under 32 KiB',
  (count) => {
    const fileSystem = new SimulatedDisk()
    const options = { fileSystem, create: true, segmentBytes: 4096 * kibibyte }
    const filled = openLog(directory, options)
    while (filled.nextIndex < 17_000) filled.stage(append(count, 256))
    filled.close()
    for (const index of [0, 5003, 9999]) {
      using log = openLog(directory, options)
      expect(bytesReadBy(fileSystem, () => log.get(index))).toSatisfy(
        (bytes) => bytes > 0 && bytes < 32 * kibibyte,
      )
    }
  },
)

describe('a rewrite loses nothing', () => {
  const segmentBytes = 64 * kibibyte
  const entriesOf = (log: LogStore, count: number, bytes: number) =>
    Array.from({ length: count }, (_, at) => Buffer.alloc(bytes, `<${log.nextIndex + at}>`))

  /** Returns a store in which a quiet log keeps many segments alive, and the rows of that log in one of them. */
  function setUp(padding: number) {
    const options = {
      fileSystem: new SimulatedDisk(),
      create: true,
      segmentBytes,
      failpoints: new FailpointRegistry(),
    }
    const reopen = () => {
      const journal = SharedJournal.open(directory, options)
      const [quiet, busy] = ['quiet', 'busy'].map((name) => openSharedLog(journal, name, { create: true }))
      return { journal, quiet: quiet as LogStore, busy: busy as LogStore }
    }
    const { journal, quiet, busy } = reopen()
    for (let round = 0; round < 16; round++) {
      quiet.writeSync([{ kind: 'append', entries: entriesOf(quiet, 2, 3000) }])
      busy.writeSync(append(5, 4900))
    }
    busy.writeSync(append(1, padding))
    const contentOf = (log: LogStore) => Buffer.concat(log.read(1, log.nextIndex))
    const expected = contentOf(quiet)
    journal.close()
    const seals = sealsOf(new Path(directory, options.fileSystem), 'shared journal')
    const quietRowsOf = (rows: Buffer[]) =>
      rows.filter((row) => row.readUInt32LE(20) === 0) as [Buffer, Buffer]
    /** Makes the busy log cause rewrites, and checks the quiet one before and after a restart. */
    const rewrite = (prepare?: (quiet: LogStore) => void): void => {
      const { journal, quiet, busy } = reopen()
      prepare?.(quiet)
      quiet.writeSync([{ kind: 'trim', upTo: 1 }])
      for (let round = 0; round < 100; round++)
        busy.writeSync([...append(1, 1000), { kind: 'trim', upTo: busy.nextIndex }])
      expect(compareBytes(contentOf(quiet), expected)).toBe(0)
      journal.close()
      const reopened = reopen()
      expect(compareBytes(contentOf(reopened.quiet), expected)).toBe(0)
      reopened.journal.close()
    }
    return { seals, quietRowsOf, rewrite, failpoints: options.failpoints }
  }

  test('if an index gives an entry to the next record of its log', () => {
    const { seals, quietRowsOf, rewrite } = setUp(1)
    for (const { rows, write } of seals.slice(1, 2)) {
      const [first, second] = quietRowsOf(rows)
      first.writeUInt32LE(1, 8)
      second.writeUInt32LE(3, 8)
      second.writeDoubleLE(second.readDoubleLE() - 1)
      write(rows)
    }
    rewrite()
  })

  test('if a callback finds a wrong index while the copies wait for a new segment', () => {
    for (let padding = 1; padding < segmentBytes; padding += 6000) {
      const { seals, quietRowsOf, rewrite, failpoints } = setUp(padding)
      const { rows, write } =
        seals.findLast(({ rows }) => quietRowsOf(rows).length > 1) ?? expect.unreachable()
      const [first, second] = quietRowsOf(rows)
      const index = first.readDoubleLE()
      first.writeDoubleLE(second.readDoubleLE())
      second.writeDoubleLE(index)
      write(rows)
      rewrite((quiet) => failpoints.arm('log.segment.next', () => void quiet.get(index)))
    }
  })
})

test('under a quota, the room of the index costs neither an append nor a reserve file', () => {
  const disk = new SimulatedDisk({ capacityBytes: 7 * 64 * kibibyte + 8192 })
  const fileSystem = decorate(disk, {
    statfsSync: (path) => ({ ...disk.statfsSync(path), freeBytes: 2 ** 40 }),
  })
  const options = { fileSystem, create: true, segmentBytes: 64 * kibibyte }
  const reserveFiles = () => new Path(directory, disk).names().filter((name) => name.startsWith('reserve'))
  // Each open has forgotten that the last allocation failed.
  for (let isFull = false; !isFull;) {
    using journal = SharedJournal.open(directory, options)
    const log = openSharedLog(journal, 'a', { create: true })
    log.writeSync([{ kind: 'setMeta', key: 'vote', value: Buffer.of(1) }])
    expect(reserveFiles()).toHaveLength(3)
    try {
      for (let count = 0; count < 53; count++) log.writeSync(append(1, 20))
    } catch {
      isFull = true
      expect(() => log.writeSync(append(1, 20))).toThrow(expect.objectContaining({ reason: 'no_space' }))
    }
  }
})

describe('on a full disk, tiny commits resume after a trim', () => {
  function fill(logs: readonly LogStore[]): number {
    for (let count = 0; ; count++)
      try {
        logs[count % logs.length]?.writeSync(append(1, 20))
      } catch (error) {
        expect(error).toMatchObject({ reason: 'no_space', inDoubt: false })
        return count
      }
  }

  test('of a seventh of each segment, which is an eighth only together with its rows', () => {
    const fileSystem = new SimulatedDisk({ capacityBytes: 9 * 64 * kibibyte })
    using journal = SharedJournal.open(directory, { create: true, fileSystem, segmentBytes: 64 * kibibyte })
    const logs = Array.from({ length: 7 }, (_, at) => openSharedLog(journal, `${at}`, { create: true }))
    const before = fill(logs)
    logs[0]?.writeSync([{ kind: 'trim', upTo: logs[0].nextIndex }])
    expect(fill(logs)).toBeGreaterThan(before / 10)
  })

  test('again and again, although the rewritten segments have no room for an index', () => {
    const fileSystem = new SimulatedDisk({ capacityBytes: 9 * 64 * kibibyte })
    for (let round = 0; round < 7; round++) {
      using journal = SharedJournal.open(directory, { create: true, fileSystem, segmentBytes: 64 * kibibyte })
      const logs = Array.from({ length: 4 }, (_, at) => openSharedLog(journal, `${at}`, { create: true }))
      const trimmed = logs[round % logs.length] as LogStore
      const freed = trimmed.nextIndex - trimmed.firstIndex
      trimmed.writeSync([{ kind: 'trim', upTo: trimmed.nextIndex }])
      expect(fill(logs)).toBeGreaterThan(freed / 2)
    }
  })
})
