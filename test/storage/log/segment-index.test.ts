/** What the index in a seal saves and costs. `test/storage/model/segment-index.model.slow.ts` attacks its content. */
import { describe, expect, test } from 'vitest'
import {
  type LogStore,
  openLog,
  openSharedLog,
  SharedJournal,
  type SharedJournalOptions,
} from '../../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../../src/base/disk/index.ts'
import { Path } from '../../../src/base/files/index.ts'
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
      const isSeal = seals.some(({ file, offset }) => path === file.absolute && range?.from === offset)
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
