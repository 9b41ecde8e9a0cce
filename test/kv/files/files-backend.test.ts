import { closeSync, copyFileSync, existsSync, openSync, rmSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { StoreObserver } from '../../../src/base/index.ts'
import {
  CorruptionError,
  FormatVersionError,
  LogLockedError,
  LogNotFoundError,
  PoisonedError,
  WriteFailedError,
} from '../../../src/base/index.ts'
import { Path } from '../../../src/files/index.ts'
import { encodeState } from '../../../src/kv/canonical/encode-state.ts'
import { ForeignStateError } from '../../../src/kv/errors.ts'
import { CheckpointFiles } from '../../../src/kv/files/checkpoint-files.ts'
import { CheckpointReader } from '../../../src/kv/files/checkpoint-reader.ts'
import { FilesBackend } from '../../../src/kv/files/files-backend.ts'
import { MapState } from '../../../src/kv/files/map-state.ts'
import { openFiles } from '../../open-files.ts'
import { thrownBy } from '../../thrown-by.ts'
import {
  applyCommands,
  bytes,
  eventually,
  fastDirectory,
  filesIn,
  format,
  openBackend,
  put,
  stateOf,
} from './files-rig.ts'

const later = { applied: { index: 50, term: 3, clock: 7, chain: 1 }, membership: undefined }

function storedIn(backend: FilesBackend, key: string): string | undefined {
  const row = backend.row(bytes(key))
  return row && Buffer.from(row.value).toString()
}

function checkpointsIn(directory: string): string[] {
  return filesIn(directory).filter((name) => name.startsWith('checkpoint-'))
}

/** Fills segments of 4,096 bytes. */
async function fill(backend: FilesBackend, segments: number): Promise<void> {
  for (let at = 0; at < segments; at++) await applyCommands(backend, [put('large', 'v'.repeat(3000))])
}

test('a state is created only with `create`', async () => {
  const directory = fastDirectory()
  await expect(openBackend(directory, { create: false })).rejects.toBeInstanceOf(LogNotFoundError)
  const { backend, recovery } = await openBackend(directory)
  expect(recovery).toEqual({ isNew: true, replayedEntries: 0, removed: [] })
  backend.abandon()
  expect((await openBackend(directory, { create: false })).recovery.isNew).toBe(false)
})

test('a batch is there after a crash if it was synced, and `durable` says so', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [
    put('a', '1'),
    put('b', '2', 500),
    { kind: 'config', membership: bytes('three') },
  ])
  await applyCommands(backend, [
    { kind: 'touch', key: bytes('b'), ttlMs: 9000 },
    { kind: 'delete', key: bytes('a') },
  ])
  expect(backend.durable.index).toBe(0)
  await backend.sync()
  expect(backend.durable).toEqual(backend.head.applied)
  const before = stateOf(backend)
  await applyCommands(backend, [put('c', 'lost')])
  backend.abandon()
  const reopened = await openBackend(directory)
  expect(reopened.recovery.replayedEntries).toBe(5)
  expect(stateOf(reopened.backend)).toBe(before)
  expect(reopened.backend.head.membership).toEqual({ at: { index: 3, term: 1 }, bytes: bytes('three') })
})

test('sync() while another one is under way', async () => {
  const { backend } = await openBackend(fastDirectory())
  await applyCommands(backend, [put('a', '1')])
  const first = backend.sync()
  await setImmediate()
  await backend.sync()
  await first
  expect(backend.durable.index).toBe(1)
})

test('what is applied during a flush waits for the next one', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1')])
  const flushed = backend.sync()
  await setImmediate()
  await applyCommands(backend, [put('a', '2')])
  await flushed
  backend.abandon()
  expect(storedIn((await openBackend(directory)).backend, 'a')).toBe('1')
})

test('checkpoint() replaces the older one, and the journal before it', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory, { segmentBytes: 4096 })
  for (let round = 0; round < 3; round++) {
    await fill(backend, 3)
    await backend.checkpoint()
  }
  await eventually(() => expect(checkpointsIn(directory)).toHaveLength(1))
  await eventually(() => expect(backend.sizeBytes()).toBeLessThan(3 * 16_384 + 6 * 4096))
  const before = stateOf(backend)
  backend.abandon()
  const { backend: reopened, recovery } = await openBackend(directory)
  expect(recovery.replayedEntries).toBe(0)
  expect(stateOf(reopened)).toBe(before)
})

test('what is applied while a checkpoint is written is not lost', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory, { segmentBytes: 4096 })
  await applyCommands(backend, [put('a', 'before')])
  const checkpoint = backend.checkpoint()
  await setImmediate()
  await applyCommands(backend, [put('a', 'meanwhile')])
  await fill(backend, 2)
  await checkpoint
  await backend.sync()
  backend.abandon()
  const { backend: reopened, recovery } = await openBackend(directory)
  expect(recovery.replayedEntries).toBe(3)
  expect(storedIn(reopened, 'a')).toBe('meanwhile')
})

test('a checkpoint is written when the journal has grown, and one that fails is tried again', async () => {
  const directory = fastDirectory()
  const told: string[] = []
  const observer: StoreObserver = {
    onCheckpoint: ({ bytes }) => told.push(bytes > 0 ? 'written' : 'empty'),
    onCheckpointFailure: ({ reason }) => told.push(reason),
  }
  const { backend, failpoints } = await openBackend(directory, { segmentBytes: 4096, observer })
  failpoints.arm('state.files.checkpoint.written', '1*return(ENOSPC)')
  await fill(backend, 4)
  expect(told).toEqual([])
  await fill(backend, 1)
  await eventually(() => expect(told).toEqual(['no_space']))
  await eventually(() => expect(checkpointsIn(directory)).toEqual([]))
  await fill(backend, 4)
  await eventually(() => expect(told).toEqual(['no_space', 'written']))
})

test('another owner, and another format, are refused', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1')])
  await expect(openBackend(directory)).rejects.toBeInstanceOf(LogLockedError)
  await backend.close()
  for (const other of [
    { ...format, clusterId: 'other' },
    { ...format, isTtlEnabled: false },
  ])
    await expect(new FilesBackend(directory).recover(other)).rejects.toBeInstanceOf(ForeignStateError)
  expect(storedIn((await openBackend(directory)).backend, 'a')).toBe('1')
})

test('the state of a builder takes the place of the present one at publish(), and pins stay as they were', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', 'old')])
  const pin = backend.pin()
  const before = stateOf(pin)
  const builder = backend.build()
  const row = { key: bytes('n'), value: bytes('new'), createIndex: 3, modIndex: 4, expireAt: 77 }
  await builder.add([row])
  const head = { ...later, membership: { at: { index: 8, term: 2 }, bytes: bytes('member') } }
  await Promise.all([builder.finish(head), backend.checkpoint()])
  expect(storedIn(backend, 'a')).toBe('old')
  await builder.publish()
  await builder.discard()
  expect(backend.durable).toEqual(head.applied)
  expect(stateOf(pin)).toBe(before)
  await applyCommands(backend, [put('b', 'later')], 3)
  await backend.sync()
  const after = stateOf(backend)
  backend.abandon()
  const { backend: reopened } = await openBackend(directory)
  expect(stateOf(reopened)).toBe(after)
  expect(reopened.row(row.key)).toEqual(row)
  expect(storedIn(reopened, 'a')).toBeUndefined()
})

/** A state of several pages, of which none is in memory. */
async function openUnread(directory: string): Promise<FilesBackend> {
  const { backend } = await openBackend(directory)
  const names = Array.from({ length: 200 }, (_, at) => `key ${at + 100}`)
  await applyCommands(
    backend,
    names.map((name) => put(name, name.repeat(100), 500)),
  )
  await backend.checkpoint()
  await backend.close()
  return (await openBackend(directory)).backend
}

test('a damaged part of a checkpoint is told to whoever needs it, and to nobody else', async () => {
  const directory = fastDirectory()
  const backend = await openUnread(directory)
  const [file = ''] = checkpointsIn(directory)
  const descriptor = openSync(join(directory, file), 'r+')
  writeSync(descriptor, 'damaged', 1000)
  closeSync(descriptor)
  expect(storedIn(backend, 'key 299')).toBe('key 299'.repeat(100))
  for (let time = 0; time < 2; time++) {
    expect(thrownBy(() => storedIn(backend, 'key 100'))).toMatchObject({
      code: 'HOLDFAST_CORRUPTION',
      file,
      offset: 0,
    })
  }
  await expect(backend.checkpoint()).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION', file })
  expect(storedIn(backend, 'key 299')).toBe('key 299'.repeat(100))
})

test('a part of a checkpoint that the disk cannot read is damaged too', () => {
  // Of a directory nothing can be read.
  const reader = new CheckpointReader(new Path(fastDirectory()), { log: 'state', file: 'checkpoint-1' })
  expect(thrownBy(() => reader.readSync({ offset: 7, bytes: 1, checksum: 0 }))).toMatchObject({
    code: 'HOLDFAST_CORRUPTION',
    offset: 7,
    cause: { code: 'EISDIR' },
  })
  reader.release()
})

describe.runIf(existsSync('/proc/self/fd'))('a checkpoint that was replaced is closed', () => {
  const closed = (directory: string) =>
    eventually(() => expect(openFiles().join()).not.toContain(join(directory, 'checkpoint-')))

  test('when its state is in the next one', async () => {
    const directory = fastDirectory()
    const backend = await openUnread(directory)
    await backend.checkpoint()
    await closed(directory)
    expect(storedIn(backend, 'key 299')).toBe('key 299'.repeat(100))
  })

  test('when no pin of another state reads from it', async () => {
    const directory = fastDirectory()
    const backend = await openUnread(directory)
    const pin = backend.pin()
    const builder = backend.build()
    await builder.finish(later)
    await builder.publish()
    await eventually(() => expect(checkpointsIn(directory)).toHaveLength(1))
    expect(backend.counts().keys).toBe(0)
    expect(pin.leases({ from: 0, to: 1000 }, 1000)).toHaveLength(200)
    expect(pin.row(bytes('key 299'))?.value).toHaveLength(700)
    pin.release()
    await closed(directory)
  })
})

test('a builder that is discarded leaves nothing', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  const builder = backend.build()
  await builder.finish(later)
  expect(checkpointsIn(directory)).toHaveLength(1)
  await builder.discard()
  await eventually(() => expect(checkpointsIn(directory)).toEqual([]))
})

test.each(['close', 'abandon'] as const)('%s() ends a checkpoint that is being written', async (end) => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1')])
  await backend.sync()
  const checkpoint = expect(backend.checkpoint()).rejects.toMatchObject({ code: 'HOLDFAST_LOG_CLOSED' })
  await backend[end]()
  await checkpoint
  const { backend: reopened, recovery } = await openBackend(directory)
  expect(recovery.removed).toEqual(['checkpoint-0000000001'])
  expect(storedIn(reopened, 'a')).toBe('1')
})

test.each(['ENOSPC', 'EMFILE'])(
  'a batch that is refused for %s leaves nothing, and the next one succeeds',
  async (code) => {
    const directory = fastDirectory()
    const { backend, failpoints } = await openBackend(directory, { segmentBytes: 4096 })
    await fill(backend, 1)
    const before = stateOf(backend)
    const armed = failpoints.arm('state.files.segment.next', `return(${code})`)
    const refused = await fill(backend, 1).catch((error: unknown) => error)
    expect(refused).toBeInstanceOf(WriteFailedError)
    expect(refused).toMatchObject({ inDoubt: false })
    expect(stateOf(backend)).toBe(before)
    armed.disarm()
    await fill(backend, 1)
    await backend.close()
    expect((await openBackend(directory)).backend.head.applied.index).toBe(2)
  },
)

test('after a flush that failed nothing goes on', async () => {
  const directory = fastDirectory()
  const { backend, failpoints } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1')])
  failpoints.arm('state.files.flush', '1*return(EIO)')
  await expect(backend.sync()).rejects.toMatchObject({ reason: 'io', inDoubt: true })
  expect(backend.durable.index).toBe(0)
  await expect(applyCommands(backend, [put('a', '2')])).rejects.toBeInstanceOf(PoisonedError)
  await expect(backend.sync()).rejects.toBeInstanceOf(PoisonedError)
  await backend.close()
  await openBackend(directory)
})

test('a state without one of its files, or with the checkpoint of another, is refused', async () => {
  const [directory, other] = [fastDirectory(), fastDirectory()]
  for (const each of [directory, other]) {
    const { backend } = await openBackend(each, { segmentBytes: 4096 })
    await applyCommands(backend, [put('a', each)])
    await backend.checkpoint()
    await fill(backend, 3)
    await backend.close()
  }
  const [checkpoint = ''] = checkpointsIn(directory)
  const [first = '', second = ''] = filesIn(directory).filter((name) => name.startsWith('segment-'))
  for (const name of [checkpoint, first, second]) {
    copyFileSync(join(directory, name), join(directory, 'aside'))
    rmSync(join(directory, name))
    const error = await openBackend(directory).catch((thrown: unknown) => thrown)
    expect(error, name).toBeInstanceOf(CorruptionError)
    expect(error).toMatchObject({ file: name })
    copyFileSync(join(directory, 'aside'), join(directory, name))
  }
  copyFileSync(join(other, checkpoint), join(directory, checkpoint))
  await expect(openBackend(directory)).rejects.toMatchObject({
    code: 'HOLDFAST_CORRUPTION',
    file: checkpoint,
  })
})

test('a touch keeps the value of a row that an earlier entry of its batch moves', async () => {
  const { backend } = await openBackend(fastDirectory())
  await applyCommands(backend, [put('b', 'kept')])
  await applyCommands(backend, [put('a', 'in front'), { kind: 'touch', key: bytes('b'), ttlMs: 9000 }])
  expect(storedIn(backend, 'b')).toBe('kept')
})

test('a piece of a snapshot stays as it is while another snapshot is taken', async () => {
  const { backend } = await openBackend(fastDirectory())
  await applyCommands(backend, [put('a', 'old')])
  const before = stateOf(backend)
  const pieces: Buffer[] = []
  const pin = backend.pin()
  await applyCommands(backend, [put('a', 'new')])
  for (const piece of encodeState(pin, format)) {
    stateOf(backend)
    pieces.push(Buffer.from(piece))
  }
  expect(Buffer.concat(pieces).toString('base64')).toBe(before)
})

test('a checkpoint of another format is refused', async () => {
  const files = new CheckpointFiles(new Path(fastDirectory()), 'state', undefined)
  const { version = 0, ...first } = await files.write(new MapState(), new AbortController().signal)
  for (const other of [first, { ...first, version: version + 1 }])
    await expect(files.read(other, false)).rejects.toBeInstanceOf(FormatVersionError)
})
