/** Backs up and restores a stopped member on a simulated disk, with power failures, I/O errors and damage. */
import fc from 'fast-check'
import { expect } from 'vitest'
import { seeded } from '../../../conformance/src/core/draw.ts'
import type { SimulatedDisk } from '../../../src/base/disk/index.ts'
import {
  decorate,
  type FileSystem,
  makeDirectoryDurable,
  Path,
  readFileSync,
} from '../../../src/base/files/index.ts'
import type { Protocol } from '../../../src/base/index.ts'
import { exitCodeForChecks, verifyStores } from '../../../src/cli/check-stores.ts'
import { createBackup } from '../../../src/cli/cluster/backup.ts'
import { restoreBackup } from '../../../src/cli/cluster/restore.ts'
import { exitCodeForError, exitCodes } from '../../../src/cli/exit-codes.ts'
import { openStore, readIdentity, writeIdentity } from '../../../src/cluster/index.ts'
import { forEachProtocol } from '../../cluster/engines/engine-test.ts'
import { TestCluster } from '../../cluster/test-cluster.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const seed = fc.noBias(fc.nat())
const writes = 3

/** Reports a small disk, for which `restore` chooses small segments. */
function at(fileSystem: FileSystem, path: string): Path {
  const space = { totalBytes: 2 ** 20, freeBytes: 2 ** 20 }
  return new Path(path, decorate(fileSystem, { statfsSync: () => space }))
}

/** Returns the disk of a member that took a snapshot after each of its writes. */
async function stoppedMember(protocol: Protocol): Promise<SimulatedDisk> {
  const cluster = await TestCluster.start(protocol, 1)
  for (let count = 0; count < writes; count++) {
    await cluster.write(1, 'value'.repeat(100))
    await cluster.until(cluster.member(1).takeSnapshot())
  }
  cluster.node(1).powerOff()
  return cluster.node(1).disk
}

/** Founds a cluster on `directory`, and returns how many writes it has inherited. */
async function start(protocol: Protocol, fileSystem: SimulatedDisk, directory: string): Promise<number> {
  const cluster = new TestCluster(protocol, [2])
  const options = { name: 'new', fileSystem, segmentBytes: 65_536 }
  await cluster.add(2, { cluster: 'new', openStore: () => openStore(protocol, directory, options) })
  const count = await cluster.write(2)
  cluster.node(2).powerOff()
  return count - 1
}

const backUp = (disk: FileSystem) =>
  createBackup(at(disk, '/node'), at(disk, '/backups/file'), { allowStale: true })
const restore = (disk: FileSystem, to: string, name = 'file') =>
  restoreBackup(at(disk, `/backups/${name}`), at(disk, to))
const succeeds = (work: Promise<unknown>) =>
  work.then(
    () => true,
    (error) => void expect(exitCodeForError(error), error.stack).not.toBe(exitCodes.internalError),
  )

/** Runs `command` with one I/O error, or none. Returns what power failures and kills leave during and after it. */
async function interrupt(disk: SimulatedDisk, seed: number, command: () => Promise<unknown>) {
  const random = seeded(seed)
  const during: SimulatedDisk[] = []
  let callsBeforeError = random(2) === 0 ? random(150) : -1
  disk.onCall = ({ syscall }) => {
    if (['rename', 'rmdir'].includes(syscall) || random(30) === 0) during.push(disk.crash(), disk.kill())
    return callsBeforeError-- === 0 ? { kind: 'error', code: 'EIO' } : undefined
  }
  const isComplete = await succeeds(command())
  disk.onCall = undefined
  const after = [disk.crash(), disk.crash({ unsynced: 'lost' })]
  return isComplete
    ? { complete: after, interrupted: during }
    : { complete: [], interrupted: [...during, ...after] }
}

forEachProtocol((protocol, test) => {
  test('a backup that is interrupted is either complete or unusable', async () => {
    const original = await stoppedMember(protocol)
    const property = fc.asyncProperty(seed, async (seed) => {
      const disk = original.kill()
      const { complete, interrupted } = await interrupt(disk, seed, () => backUp(disk))
      for (const crashed of complete) expect(at(crashed, '/backups').names()).toContain('file')
      for (const crashed of [...complete, ...interrupted])
        for (const name of at(crashed, '/backups').names())
          expect(Boolean(await succeeds(restore(crashed.kill(), '/new', name))), name).toBe(name === 'file')
    })
    await fc.assert(property, propertyParameters(10))
  })

  test('a restore that is interrupted is either complete or unusable', async () => {
    const original = await stoppedMember(protocol)
    await backUp(original)
    const property = fc.asyncProperty(seed, fc.boolean(), async (seed, isVolume) => {
      const disk = original.kill()
      if (isVolume) makeDirectoryDurable(at(disk, '/new/lost+found'))
      const { complete, interrupted } = await interrupt(disk, seed, () => restore(disk, '/new'))
      for (const crashed of complete) {
        expect(exitCodeForChecks(await verifyStores(at(crashed, '/new')))).toBe(exitCodes.success)
        expect(await start(protocol, crashed, '/new')).toBe(writes)
      }
      for (const crashed of interrupted)
        await start(protocol, crashed, '/new').then(
          (count) => expect(count).toBe(writes),
          (error) => expect(error.message).toMatch(/No log found|"holdfast restore" has not finished/),
        )
    })
    await fc.assert(property, propertyParameters(10))
  })

  test('restore and verify reject a backup that is truncated, extended or altered', async () => {
    const original = await stoppedMember(protocol)
    await backUp(original)
    expect(await verifyStores(at(original, '/backups/file'))).toMatchObject([{ errors: [] }])
    const size = at(original, '/backups/file').stat()?.size ?? 0
    const property = fc.asyncProperty(fc.nat(size - 1), async (offset) => {
      for (const length of [offset, size, size + 1 + offset]) {
        const disk = original.kill()
        const path = at(disk, '/backups/file')
        if (length === size) disk.flipBit(path.absolute, offset)
        else path.withFile('write', (file) => file.truncateSync(length))
        await expect(restore(disk, '/new')).rejects.toMatchObject({ code: 'HOLDFAST_INVALID_BACKUP' })
        expect(exitCodeForChecks(await verifyStores(path))).toBe(exitCodes.checkFailed)
        expect(at(disk, '/new').exists()).toBe(false)
      }
    })
    await fc.assert(property, propertyParameters(10, [[0], [16], [size - 1]]))
  })

  test('a backup fails if the device has not stored what the page cache shows', async () => {
    const disk = await stoppedMember(protocol)
    const rotting = decorate<FileSystem>(disk, {
      openSync(path, mode) {
        const file = disk.openSync(path, mode)
        return mode === 'read-direct' ? decorate(file, { readSync: (buffer) => buffer.fill(0).length }) : file
      },
    })
    await expect(backUp(rotting)).rejects.toMatchObject({ code: 'HOLDFAST_INVALID_BACKUP' })
    expect(at(disk, '/backups').names()).toEqual([])
  })

  test('a stale backup refuses the empty snapshot of a founder', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    await cluster.write(1)
    cluster.node(1).powerOff()
    await expect(backUp(cluster.node(1).disk)).rejects.toThrow(/no stored snapshot with data.*Start it/)
  })

  test('a stale backup does not advise starting a diverged member', async () => {
    const node = (await TestCluster.start(protocol, 1)).node(1)
    const { logStore } = node.store
    const identity = readIdentity(logStore) ?? expect.unreachable()
    writeIdentity(logStore, { ...identity, retirement: { kind: 'diverged', index: 1 } })
    node.powerOff()
    await expect(backUp(node.disk)).rejects.toThrow('It cannot start again')
  })

  test('a stale backup needs no intact log, and reports its damage', async () => {
    const disk = await stoppedMember(protocol)
    const segment = at(disk, '/node/segment-0000000001')
    disk.flipBit(segment.absolute, readFileSync(segment).indexOf('valuevalue'))
    expect((await backUp(disk)).warnings.join()).toContain('is corrupt')
  })

  test('a stale backup passes over a corrupt snapshot, and says what it lacks', async () => {
    const disk = await stoppedMember(protocol)
    const [older, newest] = at(disk, '/node/snapshots').names().sort()
    disk.flipBit(`/node/snapshots/${newest}/data`, 0)
    const intact = disk.kill()
    expect((await backUp(intact)).warnings.join()).toMatch(/SHA-256.*lacks the last 1 entries/)
    await restore(intact, '/new')
    expect(await start(protocol, intact, '/new')).toBe(writes - 1)
    disk.flipBit(`/node/snapshots/${older}/data`, 0)
    await expect(backUp(disk)).rejects.toMatchObject({ reason: 'corrupt' })
  })
})
