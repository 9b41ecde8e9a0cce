/** Answers of file systems that a Linux machine with a local disk never gives. */

import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { openLog } from '../../../src/api/holdfast.ts'
import { decorate, nodeFileSystem, Path } from '../../../src/base/files/index.ts'
import { FeatureDisabledError } from '../../../src/base/index.ts'
import { verifyStores } from '../../../src/cli/check-stores.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test.each([
  ['a bind mount of Docker Desktop', { bsize: 2 ** 20, frsize: 4096 }],
  ['a version of Node.js that reports no frsize', { bsize: 4096 }],
])('measures the free space with %s', (_, sizes) => {
  const statfs = vi.spyOn(fs, 'statfsSync').mockReturnValue({ blocks: 10, bavail: 3, ...sizes } as never)
  syncBuiltinESMExports()
  onTestFinished(() => {
    statfs.mockRestore()
    syncBuiltinESMExports()
  })
  expect(nodeFileSystem.statfsSync('.')).toEqual({ totalBytes: 40_960, freeBytes: 12_288 })
})

test('verify tells apart directories whose file IDs differ only in their lowest bits, as on NTFS', async () => {
  const root = temporaryDirectory()
  for (const name of ['a', 'b']) openLog(join(root, name), { create: true }).close()
  const { statSync } = fs
  const stat = vi.spyOn(fs, 'statSync').mockImplementation(((path: string, options?: fs.StatOptions) => {
    const stats = statSync(path, options)
    const ino = 2n ** 60n + (path.endsWith('a') ? 1n : 2n)
    if (stats && dirname(path) === root) stats.ino = options?.bigint ? ino : Number(ino)
    return stats
  }) as never)
  syncBuiltinESMExports()
  onTestFinished(() => {
    stat.mockRestore()
    syncBuiltinESMExports()
  })
  expect(await verifyStores(new Path(root))).toMatchObject([{ directory: 'a' }, { directory: 'b' }])
})

test('reopens on Windows without a failure while the last owner is still filling a file', async () => {
  const [fileSystem, onFailure] = [new SimulatedDisk({ rules: 'windows' }), vi.fn()]
  const open = () =>
    openLog('/log', { create: true, fileSystem, segmentBytes: 4096, observer: { onFailure } })
  const log = open()
  for (let count = 0; count < 20; count++) log.writeSync([{ kind: 'append', entries: [Buffer.alloc(2000)] }])
  log.close()
  open().close()
  await fileSystem.idle()
  expect(onFailure).not.toHaveBeenCalled()
})

test('refuses to create a store on a drive that does not exist', () => {
  let calls = 0
  const statSync = () => void expect(calls++).toBeLessThan(100)
  const fileSystem = decorate(new SimulatedDisk(), { statSync })
  expect(() => openLog('/node/log', { create: true, fileSystem })).toThrow(
    /the drive or share .* does not exist/,
  )
})

test.each([true, false])('names a file system that cannot flush a directory (new store: %s)', (isNew) => {
  const disk = new SimulatedDisk()
  const open = () => openLog('/log', { create: true, fileSystem: disk, segmentBytes: 4096 })
  if (!isNew) open().close()
  disk.onCall = ({ syscall, path }) =>
    syscall === 'fsync' && disk.kill().statSync(path)?.kind === 'directory'
      ? { kind: 'error', code: 'EINVAL' }
      : undefined
  expect(open).toThrow(FeatureDisabledError)
  expect(open).toThrow(/Cannot flush the directory .* Use a directory on a local disk/)
})
