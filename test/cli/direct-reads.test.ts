import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { CorruptionError, openLog } from '../../src/api/holdfast.ts'
import { compareBytes } from '../../src/base/codec/index.ts'
import { DirectReads, decorate, type FileSystem, Path, readFileSync } from '../../src/base/files/index.ts'
import { verifyStores } from '../../src/cli/check-stores.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

function diskWithLog(): SimulatedDisk {
  const disk = new SimulatedDisk({ capacityBytes: 2 ** 24 })
  using log = openLog('/node', { create: true, fileSystem: disk })
  for (const text of ['first', 'rotten', 'last'])
    log.writeSync([{ kind: 'append', entries: [Buffer.from(text)] }])
  return disk
}

/** The device has damaged one entry, and the page cache has not. */
function withRottenDevice(disk: SimulatedDisk): FileSystem {
  return decorate<FileSystem>(disk, {
    openSync(path, mode) {
      const file = disk.openSync(path, mode)
      if (mode !== 'read-direct') return file
      return decorate(file, {
        readSync(buffer, position) {
          const count = file.readSync(buffer, position)
          const at = Buffer.from(buffer).indexOf('rotten')
          if (at >= 0) buffer[at] = 0
          return count
        },
      })
    },
  })
}

test('verify reports damage that the page cache hides', async () => {
  const disk = diskWithLog()
  expect(await verifyStores(new Path('/node', disk))).toMatchObject([{ errors: [], warnings: [] }])
  const [check] = await verifyStores(new Path('/node', withRottenDevice(disk)))
  expect(check?.errors[0]).toBeInstanceOf(CorruptionError)
})

test.each(['open', 'read'])('verify warns if a direct %s is refused', async (syscall) => {
  const disk = diskWithLog()
  const refuse = (): never => {
    throw Object.assign(new Error('invalid argument'), { code: 'EINVAL', syscall })
  }
  const refusing = decorate<FileSystem>(disk, {
    openSync(path, mode) {
      if (mode !== 'read-direct') return disk.openSync(path, mode)
      return syscall === 'open' ? refuse() : decorate(disk.openSync(path, mode), { readSync: refuse })
    },
  })
  const node = new Path('/node', refusing)
  const warning = expect.stringContaining(`direct I/O is not available for ${node}`)
  expect(await verifyStores(node)).toMatchObject([{ items: 3, errors: [], warnings: [warning] }])
})

test('a direct read returns any range of a file that has not been flushed', async () => {
  const path = join(temporaryDirectory(), 'file')
  const bytes = Buffer.from(Uint32Array.from({ length: 600_001 }, (_, index) => index).buffer)
  writeFileSync(path, bytes)
  const direct = new DirectReads().of(new Path(path))
  const length = fc.oneof(fc.nat(9000), fc.nat(bytes.length + 9000))
  const property = fc.property(
    length,
    length,
    (from, count) =>
      compareBytes(readFileSync(direct, from, from + count), bytes.subarray(from, from + count)) === 0,
  )
  await fc.assert(property, propertyParameters(50))
})
