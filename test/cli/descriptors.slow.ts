import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { expect, test } from 'vitest'
import {
  type LogStore,
  openLog,
  openLogView,
  openSharedLog,
  ReadFailedError,
  SharedJournal,
} from '../../src/api/holdfast.ts'
import { decorate, type FileSystem, Path } from '../../src/base/files/index.ts'
import { verifyStores } from '../../src/cli/check-stores.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { openSharedJournalView } from '../../src/storage/log/index.ts'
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

/** Creates a shared journal in `/node`, and closes it after `use`. Its log has ten entries, one per segment. */
function withSharedLog<T>(fileSystem: FileSystem, use: (log: LogStore) => T): T {
  using journal = SharedJournal.open('/node', { create: true, segmentBytes: 16_384, fileSystem })
  using log = openSharedLog(journal, 'log', { create: true })
  for (let index = 0; index < 10; index++) log.writeSync([{ kind: 'append', entries: [Buffer.alloc(9000)] }])
  return use(log)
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

test('on Windows, a view that could not pin a trimmed segment reports its loss while another view pins it', () => {
  const disk = new SimulatedDisk({ rules: 'windows' })
  using log = createLog('/node', 10, disk)
  using pinning = openLogView('/node', { fileSystem: disk })
  using view = openLogView('/node', { fileSystem: decorate(disk, { spareDescriptorsSync: () => 0 }) })
  log.writeSync([{ kind: 'trim', upTo: 10 }])
  log.close()
  expect(pinning.get(7)).toHaveLength(9000)
  expect(() => view.get(7)).toThrow(/was removed while it was in use/)
})

test('on Windows, verify passes on a shared journal while another view pins its trimmed segments', async () => {
  const disk = new SimulatedDisk({ rules: 'windows' })
  const pinning = withSharedLog(disk, (log) => {
    const view = openSharedJournalView(new Path('/node', disk))
    log.writeSync([{ kind: 'trim', upTo: 9 }])
    return view
  })
  expect(() => disk.statSync('/node/segment-0000000003')).toThrow('EPERM')
  for (const spare of [0, 1000]) {
    const root = new Path('/node', decorate(disk, { spareDescriptorsSync: () => spare }))
    expect(await verifyStores(root)).toMatchObject([{ items: 1, errors: [] }])
  }
  pinning.close()
})

test.each(['log', 'shared journal'])(
  'verify does not take a forbidden segment of a %s for a lost one',
  async (kind) => {
    const fileSystem = new SimulatedDisk({ rules: 'windows' })
    if (kind === 'log') createLog('/node', 10, fileSystem).close()
    else withSharedLog(fileSystem, () => undefined)
    fileSystem.onCall = ({ path }) =>
      path.endsWith('segment-0000000003') ? { kind: 'error', code: 'EPERM' } : undefined
    const root = new Path('/node', fileSystem)
    const openView = () =>
      kind === 'log' ? openLogView('/node', { fileSystem }) : openSharedJournalView(root)
    expect(openView).toThrow('EPERM')
    await expect(verifyStores(root)).rejects.toThrow('EPERM')
  },
)

test('a view without spare descriptors does not take a forbidden segment for a trimmed one', () => {
  const disk = new SimulatedDisk({ rules: 'windows' })
  createLog('/node', 10, disk).close()
  using view = openLogView('/node', { fileSystem: decorate(disk, { spareDescriptorsSync: () => 0 }) })
  disk.onCall = ({ syscall }) => (syscall === 'open' ? { kind: 'error', code: 'EPERM' } : undefined)
  expect(() => view.get(7)).toThrow('EPERM')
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
