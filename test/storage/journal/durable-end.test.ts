/** The durable end is written to the lock file in the background, and may arrive after its owner has gone. */
import { expect, test, vi } from 'vitest'
import { OwnerLock, Path, readLockFile } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { SimulatedFile } from '../../../src/disk/simulated-file.ts'
import { type LogStore, openLog } from '../../../src/storage/log/index.ts'

const open = (fileSystem: SimulatedDisk): LogStore => openLog('/log', { fileSystem, create: true })
const append = (log: LogStore) => log.write([{ kind: 'append', entries: [Buffer.from('a')] }])
const lockOf = (disk: SimulatedDisk) => readLockFile(new Path('/log', disk))

async function waitForRecord(disk: SimulatedDisk): Promise<void> {
  disk.advanceTime(500)
  await disk.idle()
}

/** Returns a disk with a closed log, whose last background write of the lock file is still in flight. */
async function withLateWrite(): Promise<SimulatedDisk> {
  const disk = new SimulatedDisk()
  const log = open(disk)
  await append(log)
  await disk.idle()
  disk.onCall = ({ syscall }) => (syscall === 'write' ? { kind: 'hang' } : undefined)
  await waitForRecord(disk)
  disk.onCall = undefined
  log.close()
  return disk
}

async function expectNoEffect(disk: SimulatedDisk): Promise<void> {
  const before = lockOf(disk)
  disk.resume()
  await disk.idle()
  expect(lockOf(disk)).toEqual(before)
}

test('the durable end is recorded without a blocking write, even on a full disk', async () => {
  const disk = new SimulatedDisk()
  const log = open(disk)
  const writeSync = vi.spyOn(SimulatedFile.prototype, 'writeSync')
  await append(log)
  await disk.idle()
  disk.capacityBytes = disk.usedBytes
  await waitForRecord(disk)
  expect(writeSync).not.toHaveBeenCalled()
  expect(lockOf(disk.crash({ unsynced: 'lost' })).durableEnd).toEqual([1, expect.any(Number)])
})

test('a late write does not undo the close', async () => {
  const disk = await withLateWrite()
  await expectNoEffect(disk)
  expect(disk.openFiles).toBe(0)
})

test('a late write does not replace what the next owner recorded', async () => {
  const disk = await withLateWrite()
  const log = open(disk)
  await append(log)
  log.close()
  open(disk)
  await expectNoEffect(disk)
})

test('a late write claims nothing about another store in the same directory', async () => {
  const disk = await withLateWrite()
  const lock = OwnerLock.acquire(new Path('/log', disk))
  lock.recordDiscarded(undefined)
  lock.recordStoreId('another store')
  await expectNoEffect(disk)
  expect(lockOf(disk).durableEnd).toBeUndefined()
})

test('the durable end is not written to a file that has replaced the lock file', async () => {
  const disk = new SimulatedDisk()
  await append(open(disk))
  disk.unlinkSync('/log/holdfast.lock')
  disk.openSync('/log/holdfast.lock', 'create-new').closeSync()
  await waitForRecord(disk)
  expect(disk.statSync('/log/holdfast.lock')?.size).toBe(0)
})
