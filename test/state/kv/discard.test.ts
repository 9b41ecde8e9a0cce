/** Tests `disk.discard()`, with which a member gives up a corrupt state. */

import { existsSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { Path } from '../../../src/base/files/index.ts'
import { IdentityMismatchError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { FileStateMachine, type KeyValueStore } from '../../../src/state/kv/index.ts'
import { openLog } from '../../../src/storage/log/index.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { backends } from './adapters.ts'
import { nextBatch, put } from './file-state/fixtures.ts'

/** Stores two keys, one on each side of a checkpoint, and closes the store. */
async function fill(store: KeyValueStore): Promise<void> {
  await store.disk.open({ storeId: 'old' })
  await store.applyBatch(...nextBatch(store.applied(), [put('a', 'v'.repeat(3000))]))
  await store.checkpoint()
  await store.applyBatch(...nextBatch(store.applied(), [put('b', 'v'.repeat(3000))]))
  await store.close()
}

describe.each(backends)('$name', ({ create }) => {
  test('discards overwritten files through a symbolic link, and keeps files of others', async () => {
    needs('POSIX symbolic links')
    const [volume, directory] = [temporaryDirectory(), join(temporaryDirectory(), 'state')]
    symlinkSync(volume, directory)
    await fill(create(directory))
    const strays = [join(volume, 'CURRENT.bak')]
    for (const name of readdirSync(volume, { recursive: true, encoding: 'utf8' })) {
      if (/^gen-\d+$/.test(name)) strays.push(join(volume, name, 'copy.mdb'))
      else writeFileSync(join(volume, name), 'garbage')
    }
    for (const path of strays) writeFileSync(path, 'stray')
    await using store = create(directory, { create: false })
    await expect(store.disk.open({ storeId: 'old' })).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
    await store.disk.discard?.()
    expect(await store.disk.open({ storeId: 'new' })).toMatchObject({ index: 0 })
    await store.applyBatch(...nextBatch(store.applied(), [put('c', 'v')]))
    await store.close()
    expect(await store.disk.open({ storeId: 'new' })).toMatchObject({ index: 1 })
    expect(strays.filter((path) => !existsSync(path))).toEqual([])
  })

  test('refuses to discard a log that was mounted in place of the state', async () => {
    const directory = temporaryDirectory()
    const log = openLog(directory, { create: true })
    log.writeSync([{ kind: 'append', entries: [Buffer.from('vote')] }])
    log.close()
    await using store = create(directory)
    await expect(store.disk.discard?.()).rejects.toThrow(IdentityMismatchError)
    using intact = openLog(directory)
    expect(intact.nextIndex).toBe(1)
  })

  test('discards a state that it has never opened, or a missing one', async () => {
    const directory = temporaryDirectory()
    await fill(create(directory))
    for (const path of [directory, join(directory, 'missing')]) {
      await using store = create(path)
      await store.disk.discard?.()
      expect(await store.disk.open({ storeId: 'new' })).toMatchObject({ index: 0 })
    }
  })

  test('does not discard a state that is open', async () => {
    const directory = temporaryDirectory()
    await using store = create(directory)
    await fill(store)
    await store.disk.open({ storeId: 'old' })
    for (const each of [store, create(directory)])
      await expect(each.disk.discard?.()).rejects.toMatchObject({ code: 'HOLDFAST_LOG_LOCKED' })
    await store.close()
    expect(await store.disk.open({ storeId: 'old' })).toMatchObject({ index: 2 })
  })
})

const onDisk = (fileSystem: SimulatedDisk) =>
  new FileStateMachine('/state', { fileSystem, segmentBytes: 4096 })

async function countKeys(disk: SimulatedDisk): Promise<number> {
  await using store = onDisk(disk)
  await store.disk.open({ storeId: 'old' })
  return store.size().keys
}

test('a power failure leaves the whole state or none during a discard, and none after it', async () => {
  const disk = new SimulatedDisk()
  await fill(onDisk(disk))
  await disk.idle()
  const crashes: SimulatedDisk[] = []
  disk.onCall = () => void crashes.push(disk.crash(), disk.kill())
  await onDisk(disk).disk.discard?.()
  const during = crashes.splice(0)
  await countKeys(disk)
  disk.onCall = undefined
  const outcomes = async (disks: readonly SimulatedDisk[]) => new Set(await Promise.all(disks.map(countKeys)))
  expect(await outcomes(during)).toEqual(new Set([0, 2]))
  expect(await outcomes(crashes)).toEqual(new Set([0]))
})

test('discards a state on a full disk', async () => {
  const disk = new SimulatedDisk()
  await fill(onDisk(disk))
  await disk.idle()
  disk.capacityBytes = disk.usedBytes
  await onDisk(disk).disk.discard?.()
  expect(new Path('/state', disk).names()).toEqual(['holdfast.lock'])
  expect(await countKeys(disk)).toBe(0)
})
