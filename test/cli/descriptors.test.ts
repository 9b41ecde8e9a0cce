import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type LogStore, openLog, openLogView, ReadFailedError } from '../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../src/base/disk/index.ts'
import { decorate, type FileSystem, Path } from '../../src/base/files/index.ts'
import { createBackup } from '../../src/cli/backup/copy-stores.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { main } from './command.ts'

/** Creates a log with one entry per segment. */
function createLog(directory: string, entries: number, fileSystem?: FileSystem): LogStore {
  const log = openLog(directory, { create: true, segmentBytes: 16_384, fileSystem })
  for (let index = 0; index < entries; index++)
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(9000, index)] }])
  return log
}

// Holdfast knows the limit only on Linux.
test.runIf(process.platform === 'linux')(
  'inspect, verify and backup work on a log with more segments than descriptors',
  () => {
    const [node, backup] = [join(temporaryDirectory(), 'node'), join(temporaryDirectory(), 'backup')]
    createLog(node, 130).close()
    expect(readdirSync(node).length).toBeGreaterThan(128)
    for (const args of [
      ['inspect', node],
      ['verify', node],
      ['backup', node, backup],
    ]) {
      const limited = ['-c', 'ulimit -n 128; exec "$@"', 'bash', process.execPath, main, ...args]
      expect(spawnSync('bash', limited, { encoding: 'utf8' })).toMatchObject({ status: 0, stderr: '' })
    }
    using copy = openLogView(backup)
    expect(copy.nextIndex).toBe(130)
  },
)

test('a view does not mistake a trimmed segment that it could not pin for corruption', () => {
  const disk = new SimulatedDisk()
  using log = createLog('/node', 10, disk)
  using view = openLogView('/node', { fileSystem: decorate(disk, { spareDescriptorsSync: () => 70 }) })
  log.writeSync([{ kind: 'trim', upTo: 10 }])
  log.close()
  expect(view.get(0)).toHaveLength(9000)
  expect(() => view.get(7)).toThrow(ReadFailedError)
})

test('a view keeps a large metadata value that it could not pin', () => {
  const disk = new SimulatedDisk()
  using log = createLog('/node', 1, disk)
  const set = (fill: number) =>
    log.writeSync([{ kind: 'setMeta', key: 'large', value: Buffer.alloc(5000, fill) }])
  set(1)
  using view = openLogView('/node', { fileSystem: decorate(disk, { spareDescriptorsSync: () => 0 }) })
  set(2)
  log.close()
  expect(view.getMeta('large')).toEqual(new Uint8Array(5000).fill(1))
})

test('a backup that purges always overtake fails, and names the limit to raise', async () => {
  const disk = new SimulatedDisk({ capacityBytes: 2 ** 24 })
  createLog('/node', 3, disk).close()
  const racing = decorate<FileSystem>(disk, {
    spareDescriptorsSync: () => 0,
    mkdirSync(path) {
      disk.mkdirSync(path)
      using log = createLog('/node', 3, disk)
      log.writeSync([{ kind: 'trim', upTo: log.nextIndex - 3 }])
    },
  })
  await expect(createBackup(new Path('/node', racing), new Path('/backup', racing))).rejects.toThrow(
    /removes files faster .* Raise "ulimit -n"/,
  )
  expect(new Path('/', disk).names()).toEqual(['node'])
})

test('a backup starts again if a purge overtakes it', async () => {
  const disk = new SimulatedDisk({ capacityBytes: 2 ** 24 })
  const log = createLog('/node', 10, disk)
  let isPurged = false
  const racing = decorate<FileSystem>(disk, {
    spareDescriptorsSync: () => 70,
    mkdirSync(path) {
      disk.mkdirSync(path)
      if (isPurged) return
      isPurged = true
      log.writeSync([{ kind: 'trim', upTo: 8 }])
      log.close()
    },
  })
  await createBackup(new Path('/node', racing), new Path('/backup', racing))
  using copy = openLogView('/backup', { fileSystem: disk })
  expect([copy.firstIndex, copy.nextIndex, copy.get(9)?.[0]]).toEqual([8, 10, 9])
  expect(new Path('/', disk).names().sort()).toEqual(['backup', 'node'])
})
