/** Rare ways to lose one of the two files that keep votes working on a full disk. */
import { expect, test } from 'vitest'
import { type LogOp, type LogStore, openLog } from '../../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'

const kib = 1024
const entry = Buffer.alloc(9)
/** Large, so that a few votes fill a file. */
const setMeta = (key: string): LogOp => ({ kind: 'setMeta', key, value: Buffer.alloc(4000) })
const vote = [setMeta('vote')]

const open = (fileSystem: SimulatedDisk, segmentBytes: number) =>
  openLog('/log', { fileSystem, segmentBytes, create: true })

const countReserve = (disk: SimulatedDisk): number =>
  disk.readdirSync('/log').filter(({ name }) => name.startsWith('reserve')).length

function castVotes(log: LogStore, count: number): void {
  for (let round = 0; round < count; round++) log.writeSync(vote)
}

test('a crash during unsynced votes does not shrink an enlarged reserve', () => {
  const disk = new SimulatedDisk()
  using log = open(disk, 512 * kib)
  log.writeSync(vote)
  // This enlarges the reserve without starting a segment, whose header would record the new size.
  log.writeSync(Array.from({ length: 70 }, (_, key) => setMeta(`${key}`)))
  disk.capacityBytes = 0
  const crashes = new Map<number, SimulatedDisk>()
  for (let round = 0; round < 600; round++) {
    log.stage(vote)
    if (!crashes.has(countReserve(disk))) crashes.set(countReserve(disk), disk.crash())
  }
  expect(crashes.size).toBeGreaterThanOrEqual(3)
  for (const crashed of crashes.values()) {
    using recovered = open(crashed, 512 * kib)
    castVotes(recovered, 800)
  }
})

test('with little space, opening a copy keeps an unused segment that came from the reserve', () => {
  const disk = new SimulatedDisk()
  using log = open(disk, 256 * kib)
  disk.capacityBytes = 0
  // Entries pin the first two segments, and then a reserve file.
  log.writeSync([...vote, { kind: 'append', entries: [entry] }])
  castVotes(log, 80)
  log.writeSync([{ kind: 'append', entries: [entry, entry] }])
  while (countReserve(disk) > 2) log.writeSync(vote)
  log.writeSync([{ kind: 'replaceSuffix', from: log.nextIndex - 1, entries: [entry] }])
  // Stop when the next file has been taken, but not written.
  while (countReserve(disk) > 1) {
    log.flushSync()
    log.stage(vote)
  }

  const copy = disk.crash()
  copy.shareBlocks('/log')
  copy.capacityBytes = copy.usedBytes + 640 * kib
  using recovered = open(copy, 256 * kib)
  copy.capacityBytes = 0
  castVotes(recovered, 400)
})
