import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { expect, test } from 'vitest'
import { type LogStore, openLog, openLogView, ReadFailedError } from '../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../src/base/disk/index.ts'
import { decorate, type FileSystem, Path } from '../../src/base/files/index.ts'
import { verifyStores } from '../../src/cli/check-stores.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { main } from './command.ts'

/** Creates a log with one entry per segment. */
function createLog(directory: string, entries: number, fileSystem?: FileSystem): LogStore {
  const log = openLog(directory, { create: true, segmentBytes: 16_384, fileSystem })
  for (let index = 0; index < entries; index++)
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(9000, index)] }])
  return log
}

test('inspect, verify and dump work on a log with more segments than descriptors', () => {
  // Holdfast knows the limit only on Linux.
  needs('Linux')
  const node = temporaryDirectory()
  createLog(node, 130).close()
  expect(readdirSync(node).length).toBeGreaterThan(128)
  for (const command of ['inspect', 'verify', 'dump']) {
    const limited = ['-c', 'ulimit -n 128; exec "$@"', 'bash', process.execPath, main, command, node]
    expect(spawnSync('bash', limited, { encoding: 'utf8', maxBuffer: 2 ** 24 })).toMatchObject({
      status: 0,
      stderr: '',
    })
  }
})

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

/** Verifies a log whose owner replaces all entries after each of the first `purges` views of it was opened. */
function verifyDuringPurges(purges: number) {
  const disk = new SimulatedDisk({ capacityBytes: 2 ** 24 })
  createLog('/node', 3, disk).close()
  const begin = (): void => {
    if (purges-- <= 0) return
    using log = createLog('/node', 3, disk)
    log.writeSync([{ kind: 'trim', upTo: log.nextIndex - 3 }])
  }
  const root = new Path('/node', decorate(disk, { spareDescriptorsSync: () => 0 }))
  return verifyStores(root, { progress: { begin, advance() {} } })
}

test('verify fails if purges always overtake it, and names the limit to raise', async () => {
  await expect(verifyDuringPurges(Number.POSITIVE_INFINITY)).rejects.toThrow(
    /removes files faster .* Raise "ulimit -n"/,
  )
})

test('verify starts again if a purge overtakes it', async () => {
  expect(await verifyDuringPurges(1)).toMatchObject([{ items: 3, errors: [] }])
})
