import { expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { PoisonedError } from '../../../src/base/index.ts'
import {
  type ApplyEntry,
  type Command,
  FileStateMachine,
  type KeyValueStore,
  LmdbStateMachine,
} from '../../../src/kv/index.ts'
import { temporaryDirectory } from '../../temporary-directory.ts'
import { bytes, put } from './fixtures.ts'

async function started<T extends KeyValueStore>(machine: T): Promise<T> {
  onTestFinished(() => machine.close())
  await machine.start()
  return machine
}

function entriesFrom(first: number, commands: readonly Command[]): ApplyEntry[] {
  return commands.map((command, at) => ({ index: first + at, term: 1, time: (first + at) * 10, command }))
}

const commands: readonly Command[] = [
  put('a', '1'),
  { kind: 'cas', key: bytes('a'), expected: bytes('0'), value: bytes('wrong') },
  { kind: 'cas', key: bytes('a'), expected: bytes('1'), value: bytes('2'), ttlMs: 1000 },
  put('b', 'expiring', 15),
  { kind: 'noop' },
  { kind: 'cas', key: bytes('b'), expected: null, value: bytes('again') },
  { kind: 'touch', key: bytes('a'), ttlMs: 5000 },
  { kind: 'delete', key: bytes('absent') },
  { kind: 'config', membership: bytes('members') },
]

async function sendSnapshot(from: KeyValueStore, to: KeyValueStore): Promise<void> {
  const manifest = await from.createSnapshot()
  const source = await from.openSnapshot(manifest.id)
  const install = await to.beginInstall(manifest)
  for await (const { block, bytes } of source.blocks()) await install.write(block, bytes)
  await install.commit()
  await source.close()
}

test('produces the same results and state as LmdbStateMachine, including after a restart', async () => {
  const directory = temporaryDirectory()
  const file = await started(new FileStateMachine(directory, { create: true }))
  const lmdb = await started(new LmdbStateMachine(temporaryDirectory(), { create: true }))
  const expected = await lmdb.applyBatch(entriesFrom(1, commands))
  const first = await file.applyBatch(entriesFrom(1, commands.slice(0, 4)))
  const second = await file.applyBatch(entriesFrom(5, commands.slice(4)))
  expect([...first.results, ...second.results]).toEqual(expected.results)
  expect(await file.digest({ deep: true })).toEqual(await lmdb.digest({ deep: true }))
  await file.flush()
  file.simulateCrash()
  const reopened = new FileStateMachine(directory, { create: true })
  expect(await reopened.open()).toMatchObject({
    replayedEntries: 9,
    applied: { index: 9, term: 1, clock: 90 },
  })
  await started(reopened)
  expect(await reopened.digest({ deep: true })).toEqual(await lmdb.digest({ deep: true }))
  expect(reopened.membership()).toEqual({ at: { index: 9, term: 1 }, bytes: bytes('members') })
  expect(reopened.expiries.nextExpiry()).toBe(lmdb.expiries.nextExpiry())
})

test('exchanges snapshots with LmdbStateMachine and continues applying entries', async () => {
  const directory = temporaryDirectory()
  const file = await started(new FileStateMachine(directory, { create: true }))
  const lmdb = await started(new LmdbStateMachine(temporaryDirectory(), { create: true }))
  await file.applyBatch(entriesFrom(1, commands))
  await sendSnapshot(file, lmdb)
  await lmdb.applyBatch(entriesFrom(10, [put('c', '3')]))
  await sendSnapshot(lmdb, file)
  expect(file.durableApplied().index).toBe(10)
  await file.applyBatch(entriesFrom(11, [put('d', '4')]))
  await lmdb.applyBatch(entriesFrom(11, [put('d', '4')]))
  await file.close()
  const reopened = await started(new FileStateMachine(directory, { create: true }))
  expect(await reopened.digest({ deep: true })).toEqual(await lmdb.digest({ deep: true }))
})

test('reset() survives a restart', async () => {
  const directory = temporaryDirectory()
  const file = await started(new FileStateMachine(directory, { create: true }))
  await file.applyBatch(entriesFrom(1, commands))
  await file.reset()
  expect(file.applied()).toEqual({ index: 0, term: 0, clock: 0, rollingChecksum: 0 })
  await file.applyBatch(entriesFrom(1, [put('z', '1')]))
  await file.close()
  const reopened = await started(new FileStateMachine(directory, { create: true }))
  expect(reopened.size()).toEqual({ keys: 1, expiringKeys: 0, bytes: 2 })
})

test('is poisoned if reset() cannot remove old snapshots, and removes them on the next open', async () => {
  const directory = temporaryDirectory()
  const failpoints = new FailpointRegistry()
  const file = await started(new FileStateMachine(directory, { create: true, failpoints }))
  await file.applyBatch(entriesFrom(1, commands))
  await file.createSnapshot()
  failpoints.arm('snapshot.remove', '1*return(ENOSPC)')
  await expect(file.reset()).rejects.toMatchObject({ reason: 'no_space', inDoubt: true })
  await expect(file.applyBatch(entriesFrom(1, [put('z', '1')]))).rejects.toThrow(PoisonedError)
  await file.close()
  const reopened = await started(new FileStateMachine(directory, { create: true }))
  expect([reopened.applied().index, await reopened.listSnapshots()]).toEqual([0, []])
})

test('writes checkpoints while a caller applies batches in a tight loop', async () => {
  let written = 0
  const observer = { onCheckpoint: () => void written++ }
  const options = { create: true, segmentBytes: 4096, observer }
  const file = await started(new FileStateMachine(temporaryDirectory(), options))
  for (let index = 1; index <= 60; index++)
    await file.applyBatch(entriesFrom(index, [put('a', 'v'.repeat(1000))]))
  expect(written).toBeGreaterThan(0)
})
