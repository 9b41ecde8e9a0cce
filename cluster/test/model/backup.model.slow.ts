/** Writes backups, and restores them and stopped members on a simulated disk, with power failures, I/O errors and damage. */

import * as fc from 'fast-check'
import type { FileSystem } from 'holdfast'
import type { SimulatedDisk } from 'holdfast/disk'
import { expect } from 'vitest'
import { seeded } from '../../../conformance/src/core/draw.ts'
import { decorate, makeDirectoryDurable, type Path, readFileSync } from '../../../src/base/files/index.ts'
import { exitCodeForChecks } from '../../../src/cli/check-stores.ts'
import { exitCodeForError, exitCodes } from '../../../src/cli/exit-codes.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { restoreStore } from '../../src/cli/restore.ts'
import { readIdentity, writeIdentity } from '../../src/index.ts'
import { verifyStores } from '../cli/verify-stores.ts'
import { forEachProtocol } from '../engines/engine-test.ts'
import { TestCluster } from '../test-cluster.ts'
import { at, backUp, restore, start, stoppedMember, writes } from './backups.ts'

const seed = fc.noBias(fc.nat())

const holds = (path: Path, text: string) => path.stat()?.kind === 'file' && readFileSync(path).includes(text)
const restoreMember = (disk: FileSystem) => restoreStore(at(disk, '/node'), at(disk, '/new'))
const succeeds = (work: Promise<unknown>) =>
  work.then(
    () => true,
    (error) => void expect(exitCodeForError(error), error.stack).not.toBe(exitCodes.internalError),
  )

/** Runs `command` with one I/O error, or none. Returns what power failures and kills leave during and after it. */
async function interrupt(disk: SimulatedDisk, seed: number, command: () => Promise<unknown>) {
  const random = seeded(seed)
  const during: SimulatedDisk[] = []
  let callsBeforeError = random(2) === 0 ? random(random(2) === 0 ? 150 : 600) : -1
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
    const property = fc.property(seed, async (seed) => {
      const disk = original.kill()
      const { complete, interrupted } = await interrupt(disk, seed, () => backUp(protocol, disk))
      for (const crashed of complete) expect(at(crashed, '/backups').names()).toContain('file')
      for (const crashed of [...complete, ...interrupted])
        for (const name of at(crashed, '/backups').names())
          expect(Boolean(await succeeds(restore(crashed.kill(), '/new', name))), name).toBe(name === 'file')
    })
    await fc.assert(property, propertyParameters(10))
  })

  test('a restore that is interrupted is either complete or unusable', async () => {
    const original = await stoppedMember(protocol)
    await backUp(protocol, original)
    const property = fc.property(seed, fc.boolean(), fc.boolean(), async (seed, isVolume, isDirectory) => {
      const disk = original.kill()
      if (isVolume) makeDirectoryDurable(at(disk, '/new/lost+found'))
      const { complete, interrupted } = await interrupt(disk, seed, () =>
        isDirectory ? restoreMember(disk) : restore(disk, '/new'),
      )
      for (const crashed of complete) {
        expect(exitCodeForChecks(await verifyStores(at(crashed, '/new')))).toBe(exitCodes.success)
        expect(await start(protocol, crashed, '/new')).toBe(writes)
      }
      for (const crashed of interrupted)
        await start(protocol, crashed, '/new').then(
          (count) => expect(count).toBe(writes),
          (error) => expect(error.message).toMatch(/No log found|unfinished restore/),
        )
    })
    await fc.assert(property, propertyParameters(10))
  })

  test('restore and verify reject a backup that is truncated, extended or altered', async () => {
    const original = await stoppedMember(protocol)
    await backUp(protocol, original)
    expect(await verifyStores(at(original, '/backups/file'))).toMatchObject([{ errors: [] }])
    const size = at(original, '/backups/file').stat()?.size ?? 0
    const property = fc.property(fc.nat(size - 1), async (offset) => {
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
    await expect(backUp(protocol, rotting)).rejects.toMatchObject({ code: 'HOLDFAST_INVALID_BACKUP' })
    expect(at(disk, '/backups').names()).toEqual([])
  })

  test('a restored directory has the writes after its last snapshot, and the original is not written', async () => {
    const disk = await stoppedMember(protocol, 1)
    disk.onCall = ({ syscall, path }) => {
      if (path.startsWith('/node')) expect(['open', 'read', 'stat', 'readdir', 'statfs']).toContain(syscall)
      return undefined
    }
    expect((await restoreMember(disk)).warnings).toEqual([])
    expect(await start(protocol, disk.crash({ unsynced: 'lost' }), '/new')).toBe(writes)
  })

  test('verify fails on a diverged store, and restore warns of it', async () => {
    const node = (await TestCluster.start(protocol, 1)).node(1)
    const { logStore } = node.store
    const identity = readIdentity(logStore) ?? expect.unreachable()
    writeIdentity(logStore, { ...identity, retirement: { kind: 'diverged', index: 1 } })
    node.powerOff()
    const checks = await verifyStores(at(node.disk, '/node'))
    expect(checks[0]?.errors).toMatchObject([{ code: 'HOLDFAST_STATE_DIVERGED' }])
    expect(exitCodeForChecks(checks)).toBe(exitCodes.checkFailed)
    expect((await restoreMember(node.disk)).warnings.join()).toContain('marked as diverged')
  })

  test('a damaged directory is restored with every write, or refused', async () => {
    // Entries that fill several segments, of which the last snapshot covers some.
    const cluster = await TestCluster.start(protocol, 1)
    const count = 8
    for (let written = 1; written <= count; written++) {
      await cluster.write(1, `value ${written};`.repeat(5000))
      if (written === 2 || written === 4) await cluster.until(cluster.member(1).takeSnapshot())
    }
    // Without a later commit or the durable end, damage to the last commit looks like a torn write.
    const unproven = cluster.node(1).disk.kill()
    const tail = at(unproven, '/node')
      .names()
      .filter((name) => holds(at(unproven, `/node/${name}`), `value ${count};`))
    for (const name of tail) unproven.flipBit(`/node/${name}`, 10_000)
    expect((await restoreMember(unproven)).warnings.join()).toContain('was incomplete')
    await cluster.ticks(20)
    cluster.node(1).powerOff()
    const original = cluster.node(1).disk
    const node = at(original, '/node')
    const files = [
      ...node.names().filter((name) => name.startsWith('segment-')),
      ...node
        .join('snapshots')
        .names()
        .flatMap((id) => [`snapshots/${id}/data`, `snapshots/${id}/metadata`]),
    ]
    const outcomes = new Set<string>()
    for (const name of files) {
      const [disk, path] = [original.kill(), node.join(name)]
      const offset = readFileSync(path).indexOf('value')
      disk.flipBit(path.absolute, offset < 0 ? 20 : offset + 1000 * Number(name.startsWith('segment-')))
      const restored = await restoreMember(disk).catch((error) => {
        expect(error, name).toMatchObject({ code: 'HOLDFAST_DAMAGED_SURVIVOR' })
        expect(at(disk, '/new').exists()).toBe(false)
      })
      if (restored) expect(await start(protocol, disk, '/new'), name).toBe(count)
      outcomes.add(`${name.split(/\W/)[0]} ${restored ? `${restored.warnings.length} warnings` : 'refused'}`)
    }
    // A restored Paxos log always starts at its snapshot, so the covered entries are not even read.
    const covered = `segment ${protocol === 'raft' ? 1 : 0} warnings`
    expect([...outcomes]).toEqual(
      expect.arrayContaining([covered, 'segment refused', 'snapshots 1 warnings']),
    )
  })
})
