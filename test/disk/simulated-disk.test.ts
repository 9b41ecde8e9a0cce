import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type FileSystem, InvalidArgumentError, nodeFileSystem, openLog } from '../../src/api/holdfast.ts'
import { flushDirectorySync, Path, readFileSync } from '../../src/base/files/index.ts'
import { SimulatedDisk, type SimulatedDiskOptions } from '../../src/disk/index.ts'
import { createFileSync } from '../support/create-file.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** Creates the durable file `/f` with two sectors of dots. */
function setUp(options?: SimulatedDiskOptions) {
  const disk = new SimulatedDisk(options)
  createFileSync(new Path('/f', disk), Buffer.alloc(1024, '.'))
  flushDirectorySync(new Path('/', disk))
  return { disk, file: disk.openSync('/f', 'write') }
}

/** Returns the first byte of each sector. */
const sectors = (disk: SimulatedDisk): string =>
  String.fromCharCode(...readFileSync(new Path('/f', disk)).filter((_, at) => at % 512 === 0))
const crashes = (disk: SimulatedDisk, observe = sectors) =>
  Array.from({ length: 300 }, () => observe(disk.crash()))
const outcomes = (...args: Parameters<typeof crashes>) => [...new Set(crashes(...args))].sort()

test('unflushed sectors and sizes survive independently, also after a kill', () => {
  const { disk, file } = setUp()
  file.writeSync(Buffer.alloc(1024, 'x'), 512)
  expect(sectors(disk.kill())).toBe('.xx')
  expect(outcomes(disk.kill())).toEqual(['..', '..\0', '..x', '.x', '.x\0', '.xx'])
  file.flushSync()
  expect(outcomes(disk)).toEqual(['.xx'])
})

test('an unflushed truncation can zero the rest of its block and keep the old size', () => {
  const { disk, file } = setUp()
  file.truncateSync(512)
  expect(outcomes(disk)).toEqual(['.', '.\0', '..'])
  file.flushSync()
  expect(outcomes(disk)).toEqual(['.'])
})

test('directory changes survive independently, and a rename is atomic', () => {
  const { disk } = setUp()
  disk.renameSync('/f', '/g')
  disk.mkdirSync('/h')
  expect(outcomes(disk, (crashed) => new Path('/', crashed).names().join(''))).toEqual(['f', 'fh', 'g', 'gh'])
})

test('the seed determines the outcomes', () => {
  const [first, same, other] = [1, 1, 2].map((seed) => {
    const { disk, file } = setUp({ seed })
    file.writeSync(Buffer.alloc(1024, 'x'), 0)
    return crashes(disk)
  })
  expect(same).toEqual(first)
  expect(other).not.toEqual(first)
})

test('a failed flush is reported once per open file, and a retry does not write the data', () => {
  const { disk, file } = setUp()
  const other = disk.openSync('/f', 'write')
  file.writeSync(Buffer.from('x'), 0)
  disk.onCall = () => ({ kind: 'error', code: 'EIO' })
  expect(() => file.flushSync()).toThrow('EIO')
  disk.onCall = undefined
  file.flushSync()
  expect(() => other.flushSync()).toThrow('EIO')
  other.flushSync()
  expect(sectors(disk)).toBe('x.')
  expect(outcomes(disk)).toContain('..')
})

test('a full disk allows overwrites, and frees a deleted file when it is closed', () => {
  const { disk, file } = setUp({ capacityBytes: 1030 })
  expect(file.writeSync(Buffer.alloc(100), 1024)).toBe(6)
  expect(() => file.writeSync(Buffer.alloc(1), 1030)).toThrow('ENOSPC')
  expect(file.writeSync(Buffer.alloc(1030), 0)).toBe(1030)
  disk.unlinkSync('/f')
  expect(disk.usedBytes).toBe(1030)
  file.closeSync()
  expect(disk.usedBytes).toBe(0)
})

test('asynchronous calls are reordered, and a hung one waits for resume()', async () => {
  const { disk, file } = setUp({ delayTicks: 3 })
  disk.onCall = ({ range }) => (range?.from === 0 ? { kind: 'hang' } : undefined)
  const order: number[] = []
  const writes = Array.from({ length: 9 }, (_, at) =>
    file.write([Buffer.from('x')], at).then(() => order.push(at)),
  )
  await disk.idle()
  expect(order.toSorted()).toEqual([1, 2, 3, 4, 5, 6, 7, 8])
  expect(order).not.toEqual(order.toSorted())
  disk.resume()
  await Promise.all(writes)
})

test('a blocking read does not let asynchronous calls proceed, even if it is told to hang', async () => {
  const { disk, file } = setUp({ delayTicks: 1 })
  const before = sectors(disk)
  const write = file.write([Buffer.from('x')], 0)
  disk.onCall = ({ syscall }) => (syscall === 'read' ? { kind: 'hang' } : undefined)
  for (let reads = 0; reads < 100; reads++) file.readSync(Buffer.alloc(1), 0)
  expect(sectors(disk)).toBe(before)
  await write
  expect(sectors(disk)).not.toBe(before)
})

test.each([null, { seed: 0.5 }, { capacityBytes: -1 }, { delayTicks: '1' }, { sed: 1 }])(
  'rejects the options %j',
  (options) => {
    expect(() => new SimulatedDisk(options as never)).toThrow(InvalidArgumentError)
  },
)

test('without faults it behaves like the real file system', async () => {
  const name = fc.constantFrom('a', 'b', 'a/a', 'a/b', 'b/a')
  const operations = {
    mkdir: (path: Path) => path.mkdir(),
    rmdir: (path: Path) => path.rmdir(),
    unlink: (path: Path) => path.unlink(),
    // Below a file, Windows reports a missing directory where POSIX reports an error.
    list: (path: Path) =>
      (process.platform !== 'win32' || path.parent.stat()?.kind === 'directory') && path.names().sort(),
    read: (path: Path) => path.stat()?.kind === 'file' && readFileSync(path).toString('hex'),
    create: (path: Path) => createFileSync(path, Buffer.from('new')),
    write: (path: Path, size: number) =>
      path.withFile('create', (file) => file.writeSync(Buffer.alloc(size, 1), size)),
    truncate: (path: Path, size: number) => path.withFile('write', (file) => file.truncateSync(size)),
    rename(path: Path, _: number, other: Path) {
      // Wine deletes the target before it refuses to move a directory into itself.
      if (process.platform !== 'win32' || other.parent.absolute !== path.absolute) path.renameTo(other)
    },
  }
  const step = fc.tuple(fc.constantFrom(...Object.values(operations)), name, fc.nat(9000), name)
  const property = fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
    const run = (fileSystem: FileSystem, root: string) =>
      steps.map(([operate, path, size, other]) => {
        try {
          return operate(
            new Path(join(root, path), fileSystem),
            size,
            new Path(join(root, other), fileSystem),
          )
        } catch (error) {
          // When several errors apply, the choice among them differs between systems.
          return { isSystemError: 'syscall' in (error as Error) }
        }
      })
    const disk = new SimulatedDisk({ rules: process.platform === 'win32' ? 'windows' : 'posix' })
    expect(run(disk, '/')).toEqual(run(nodeFileSystem, temporaryDirectory()))
  })
  await fc.assert(property, propertyParameters(100))
})

test('a relative path starts at the root of the disk, whatever the working directory', () => {
  const disk = new SimulatedDisk()
  disk.mkdirSync('direct')
  disk.renameSync('direct', 'renamed')
  expect(() => disk.renameSync('renamed', '/renamed/inner')).toThrow('EINVAL')
  openLog('log', { fileSystem: disk, create: true }).close()
  expect(new Path('/', disk).names().sort()).toEqual(['log', 'renamed'])
})

test.for<unknown>([
  'EIO',
  5,
  { code: 'EIO' },
  { kind: 'error' },
  { kind: 'error', code: 'eio' },
  { kind: 'EIO' },
  { kind: 'short', code: 'ENOSPC' },
  { kind: 'short', bytes: 3 },
  Object.assign(new Error('EIO'), { code: 'EIO' }),
  Promise.resolve({ kind: 'error', code: 'EIO' }),
])('refuses %o as a fault, and again after a store has swallowed the error', async (fault) => {
  const disk = new SimulatedDisk()
  const file = disk.openSync('/f', 'create')
  disk.onCall = () => fault as never
  await expect(file.flush()).rejects.toMatchObject({ name: 'InvalidArgumentError', argument: 'onCall' })
  disk.onCall = undefined
  for (const call of [() => disk.statSync('/f'), () => disk.crash(), () => disk.kill()])
    expect(call).toThrow(InvalidArgumentError)
})

test('throws a failed assertion of onCall again, after a store has swallowed it', async () => {
  const disk = new SimulatedDisk()
  const file = disk.openSync('/f', 'create')
  const failure = new Error('a crash here would lose data')
  disk.onCall = () => {
    throw failure
  }
  const background = file.flush().catch(() => undefined)
  await expect(disk.idle()).rejects.toBe(failure)
  await background
  disk.onCall = undefined
  for (const call of [() => disk.statSync('/f'), () => disk.crash(), () => disk.kill()])
    expect(call).toThrow(failure)
})

test('refuses a fault in place of the function, and shows it', () => {
  const disk = Object.assign(new SimulatedDisk(), { onCall: { kind: 'error', code: 'EIO' } })
  expect(() => disk.statSync('/')).toThrow(
    "got { kind: 'error', code: 'EIO' }, expected a synchronous function",
  )
})
