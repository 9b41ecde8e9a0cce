import { expect, onTestFinished, test } from 'vitest'
import { Path } from '../../../../src/base/files/index.ts'
import {
  type Command,
  FileStateMachine,
  type KeyValueStore,
  LmdbStateMachine,
  salvageFileState,
} from '../../../../src/state/kv/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { transfer } from '../expectations.ts'
import { bytes, nextBatch, put } from './fixtures.ts'

async function started<T extends KeyValueStore>(machine: T): Promise<T> {
  onTestFinished(() => machine.close())
  await machine.start()
  return machine
}

function apply(machine: KeyValueStore, commands: readonly Command[]) {
  return machine.applyBatch(...nextBatch(machine.applied(), commands, { stepMs: 10 }))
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
  { kind: 'malformed' },
]

test('produces the same results and state as LmdbStateMachine, including after a restart', async () => {
  const directory = temporaryDirectory()
  const file = await started(new FileStateMachine(directory, { create: true }))
  const lmdb = await started(new LmdbStateMachine(temporaryDirectory(), { create: true }))
  const expected = await apply(lmdb, commands)
  const first = await apply(file, commands.slice(0, 4))
  const second = await apply(file, commands.slice(4))
  expect([...first, ...second]).toEqual(expected)
  expect(await file.digest({ deep: true })).toEqual(await lmdb.digest({ deep: true }))
  await file.flush()
  file.abort()
  const reopened = new FileStateMachine(directory, { create: true })
  await started(reopened)
  expect(reopened.applied()).toMatchObject({ index: 9, term: 1, time: 90 })
  expect(await reopened.digest({ deep: true })).toEqual(await lmdb.digest({ deep: true }))
  expect(reopened.nextDeadline()).toBe(lmdb.nextDeadline())
})

test('exchanges snapshots with LmdbStateMachine and continues applying entries', async () => {
  const directory = temporaryDirectory()
  const file = await started(new FileStateMachine(directory, { create: true }))
  const lmdb = await started(new LmdbStateMachine(temporaryDirectory(), { create: true }))
  await apply(file, commands)
  await transfer(file, lmdb)
  await apply(lmdb, [put('c', '3')])
  await transfer(lmdb, file)
  expect(file.durableApplied().index).toBe(10)
  await apply(file, [put('d', '4')])
  await apply(lmdb, [put('d', '4')])
  await file.close()
  const reopened = await started(new FileStateMachine(directory, { create: true }))
  expect(await reopened.digest({ deep: true })).toEqual(await lmdb.digest({ deep: true }))
})

test('reset() survives a restart', async () => {
  const directory = temporaryDirectory()
  const file = await started(new FileStateMachine(directory, { create: true }))
  await apply(file, commands)
  await file.reset()
  expect(file.applied()).toEqual({
    index: 0,
    term: 0,
    time: 0,
    revision: 0,
    rollingChecksum: 0,
    quotaBytes: 0,
  })
  await apply(file, [put('z', '1')])
  await file.close()
  const reopened = await started(new FileStateMachine(directory, { create: true }))
  expect(reopened.size()).toEqual({ keys: 1, expiringKeys: 0, bytes: 2, quotaBytes: 0 })
})

test('writes checkpoints while a caller applies batches in a tight loop', async () => {
  let written = 0
  const observer = { onOperation: () => void written++ }
  const options = { create: true, segmentBytes: 4096, observer }
  const file = await started(new FileStateMachine(temporaryDirectory(), options))
  for (let index = 1; index <= 60; index++) await apply(file, [put('a', 'v'.repeat(1000))])
  expect(written).toBeGreaterThan(0)
})

test('salvages the batches on both sides of a clean close', async () => {
  const directory = temporaryDirectory()
  for (const key of ['a', 'b']) {
    await using file = await started(new FileStateMachine(directory, { create: true }))
    await apply(file, [put(key, 'v')])
  }
  const state = await salvageFileState(new Path(directory))
  onTestFinished(() => state.close())
  expect(state.counts.keys).toBe(2)
})
