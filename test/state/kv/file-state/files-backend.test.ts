import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { StoreObserver } from '../../../../src/base/index.ts'
import {
  CorruptionError,
  FormatVersionError,
  LogLockedError,
  LogNotFoundError,
  PoisonedError,
  reasonOf,
  WriteFailedError,
} from '../../../../src/base/index.ts'
import type { PinnedState } from '../../../../src/state/kv/backend.ts'
import type { FilesBackend } from '../../../../src/state/kv/file-state/files-backend.ts'
import { decodeRecoveryPoint, fileStateVersion } from '../../../../src/state/kv/file-state/recovery-point.ts'
import { encodeState } from '../../../../src/state/kv/snapshot/encode-state.ts'
import { fastDirectory } from '../../../support/temporary-directory.ts'
import { applyCommands, bytes, eventually, filesIn, openBackend, put, serializeState } from './fixtures.ts'

const later = { index: 50, term: 3, time: 7, revision: 40, rollingChecksum: 1, quotaBytes: 9000 }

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

test('creates a state only if `create` is set', async () => {
  const directory = fastDirectory()
  await expect(openBackend(directory, { create: false })).rejects.toBeInstanceOf(LogNotFoundError)
  const { backend } = await openBackend(directory)
  backend.abort()
  expect((await openBackend(directory, { create: false })).backend.applied.index).toBe(0)
})

test('reports synced batches as durable and recovers them after a crash', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1'), put('b', '2', 500), { kind: 'noop' }])
  await applyCommands(backend, [
    { kind: 'touch', key: bytes('b'), ttlMs: 9000 },
    { kind: 'delete', key: bytes('a') },
  ])
  expect(backend.durable.index).toBe(0)
  await backend.flush()
  expect(backend.durable).toEqual(backend.applied)
  const before = serializeState(backend)
  await applyCommands(backend, [put('c', 'lost')])
  backend.abort()
  const reopened = await openBackend(directory)
  expect(reopened.backend.applied.index).toBe(5)
  expect(serializeState(reopened.backend)).toBe(before)
})

test('allows concurrent flush() calls', async () => {
  const { backend } = await openBackend(fastDirectory())
  await applyCommands(backend, [put('a', '1')])
  const first = backend.flush()
  await setImmediate()
  await backend.flush()
  await first
  expect(backend.durable.index).toBe(1)
})

test('leaves a batch applied during a flush for the next flush', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1')])
  const flushed = backend.flush()
  await setImmediate()
  await applyCommands(backend, [put('a', '2')])
  await flushed
  backend.abort()
  expect(storedIn((await openBackend(directory)).backend, 'a')).toBe('1')
})

test('checkpoint() frees the previous checkpoint and obsolete segments', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory, { segmentBytes: 4096 })
  for (let round = 0; round < 3; round++) {
    await fill(backend, 3)
    await backend.checkpoint()
  }
  await eventually(() => expect(checkpointsIn(directory)).toHaveLength(1))
  await eventually(() => expect(backend.sizeBytes()).toBeLessThan(3 * 16_384 + 6 * 4096))
  const before = serializeState(backend)
  backend.abort()
  const { backend: reopened } = await openBackend(directory)
  expect(serializeState(reopened)).toBe(before)
})

test('keeps batches applied during a checkpoint', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory, { segmentBytes: 4096 })
  await applyCommands(backend, [put('a', 'before')])
  const checkpoint = backend.checkpoint()
  await setImmediate()
  await applyCommands(backend, [put('a', 'meanwhile')])
  await fill(backend, 2)
  await checkpoint
  await backend.flush()
  backend.abort()
  const { backend: reopened } = await openBackend(directory)
  expect(reopened.applied.index).toBe(4)
  expect(storedIn(reopened, 'a')).toBe('meanwhile')
})

test('writes a checkpoint when the journal has grown, and retries after a failure', async () => {
  const directory = fastDirectory()
  const events: string[] = []
  const observer: StoreObserver = {
    onOperation: (event) => events.push(event.kind === 'checkpoint' && event.bytes > 0 ? 'written' : 'empty'),
  }
  const onFailure = (_operation: string, error: unknown) => void events.push(reasonOf(error))
  const { backend, failpoints } = await openBackend(directory, { segmentBytes: 4096, observer, onFailure })
  failpoints.arm('state.files.checkpoint.written', '1*return(ENOSPC)')
  await fill(backend, 4)
  expect(events).toEqual([])
  await fill(backend, 1)
  await eventually(() => expect(events).toEqual(['no_space']))
  await eventually(() => expect(checkpointsIn(directory)).toEqual([]))
  await fill(backend, 4)
  await eventually(() => expect(events).toEqual(['no_space', 'written']))
})

test('rejects a second owner', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1')])
  await expect(openBackend(directory)).rejects.toBeInstanceOf(LogLockedError)
  await backend.close()
  expect(storedIn((await openBackend(directory)).backend, 'a')).toBe('1')
})

test('publish() replaces the state without affecting existing pins', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', 'old')])
  const pin = backend.pin()
  const before = serializeState(pin)
  const builder = backend.build()
  const row = { key: bytes('n'), value: bytes('new'), createRevision: 3, modRevision: 4, expireAt: 77 }
  await builder.add([row])
  await Promise.all([builder.finish(later), backend.checkpoint()])
  expect(storedIn(backend, 'a')).toBe('old')
  await builder.publish()
  await builder.discard()
  expect(backend.durable).toEqual(later)
  expect(serializeState(pin)).toBe(before)
  await applyCommands(backend, [put('b', 'later')], 3)
  await backend.flush()
  const after = serializeState(backend)
  backend.abort()
  const { backend: reopened } = await openBackend(directory)
  expect(serializeState(reopened)).toBe(after)
  expect(reopened.row(row.key)).toEqual(row)
  expect(storedIn(reopened, 'a')).toBeUndefined()
})

test('reports every damaged or missing byte of a checkpoint as corruption', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory, { segmentBytes: 4096 })
  await applyCommands(backend, [put('a', '1', 500)])
  await backend.checkpoint()
  await backend.close()
  const [file = ''] = checkpointsIn(directory)
  const intact = readFileSync(join(directory, file))
  for (const [offset, byte] of intact.entries()) {
    for (const damaged of [intact.with(offset, byte ^ 1), intact.subarray(0, offset)]) {
      writeFileSync(join(directory, file), damaged)
      await expect(openBackend(directory)).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION', file })
    }
  }
})

test('replays changes to the keys that had expired at a checkpoint', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', '', 1), put('b', '', 1), put('c', '', 1), put('live', '', 3)])
  await backend.checkpoint()
  await applyCommands(backend, [
    { kind: 'touch', key: bytes('live'), ttlMs: 9000 },
    { kind: 'touch', key: bytes('a'), ttlMs: 9000 },
    { kind: 'delete', key: bytes('b') },
    put('c', 'again'),
  ])
  const before = serializeState(backend)
  await backend.close()
  const { backend: reopened } = await openBackend(directory)
  expect(serializeState(reopened)).toBe(before)
  expect(reopened.counts()).toEqual({ keys: 2, expiringKeys: 1, bytes: 10 })
})

test('removes the checkpoint of a discarded builder', async () => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  const builder = backend.build()
  await builder.finish(later)
  expect(checkpointsIn(directory)).toHaveLength(1)
  await builder.discard()
  await eventually(() => expect(checkpointsIn(directory)).toEqual([]))
})

test.each(['close', 'abort'] as const)('%s() aborts a checkpoint in progress', async (end) => {
  const directory = fastDirectory()
  const { backend } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1')])
  await backend.flush()
  const checkpoint = expect(backend.checkpoint()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  // The file is created before the first asynchronous I/O.
  while (checkpointsIn(directory).length === 0) await Promise.resolve()
  await backend[end]()
  await checkpoint
  expect(checkpointsIn(directory)).toEqual(['checkpoint-0000000001'])
  const { backend: reopened } = await openBackend(directory)
  expect(checkpointsIn(directory)).toEqual([])
  expect(storedIn(reopened, 'a')).toBe('1')
})

test.each(['ENOSPC', 'EMFILE'])(
  'leaves the state unchanged when a batch fails with %s, and accepts the next batch',
  async (code) => {
    const directory = fastDirectory()
    const { backend, failpoints } = await openBackend(directory, { segmentBytes: 4096 })
    await fill(backend, 1)
    const before = serializeState(backend)
    const armed = failpoints.arm('state.files.segment.next', `return(${code})`)
    const rejection = await fill(backend, 1).catch((error: unknown) => error)
    expect(rejection).toBeInstanceOf(WriteFailedError)
    expect(rejection).toMatchObject({ inDoubt: false })
    expect(serializeState(backend)).toBe(before)
    armed.disarm()
    await fill(backend, 1)
    await backend.close()
    expect((await openBackend(directory)).backend.applied.index).toBe(2)
  },
)

test('rejects writes and syncs after a failed flush', async () => {
  const directory = fastDirectory()
  const { backend, failpoints } = await openBackend(directory)
  await applyCommands(backend, [put('a', '1')])
  failpoints.arm('state.files.flush', '1*return(EIO)')
  await expect(backend.flush()).rejects.toMatchObject({ reason: 'io', inDoubt: true })
  expect(backend.durable.index).toBe(0)
  await expect(applyCommands(backend, [put('a', '2')])).rejects.toBeInstanceOf(PoisonedError)
  await expect(backend.flush()).rejects.toBeInstanceOf(PoisonedError)
  await expect(backend.close()).rejects.toBeInstanceOf(PoisonedError)
  await openBackend(directory)
})

test('fails to open with a missing file or a checkpoint from another store', async () => {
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
    const error = await openBackend(directory).catch((caught: unknown) => caught)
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

test('preserves the value of a touched row that an earlier entry of the batch moved within its page', async () => {
  const { backend } = await openBackend(fastDirectory())
  await applyCommands(backend, [put('b', 'kept')])
  await applyCommands(backend, [put('a', 'in front'), { kind: 'touch', key: bytes('b'), ttlMs: 9000 }])
  expect(storedIn(backend, 'b')).toBe('kept')
})

test('keeps a snapshot chunk valid while another snapshot is encoded', async () => {
  const { backend } = await openBackend(fastDirectory())
  await applyCommands(backend, [put('a', 'old')])
  const encode = async (state: PinnedState, between?: () => Promise<unknown>): Promise<Buffer> => {
    const chunks: Buffer[] = []
    for await (const chunk of encodeState('state', state)) {
      await between?.()
      chunks.push(Buffer.from(chunk))
    }
    return Buffer.concat(chunks)
  }
  const before = await encode(backend.pin())
  const pin = backend.pin()
  await applyCommands(backend, [put('a', 'new')])
  expect(await encode(pin, () => encode(backend.pin()))).toEqual(before)
})

test('rejects a recovery point with another format version', () => {
  for (const version of [undefined, fileStateVersion + 1])
    expect(() => decodeRecoveryPoint('state', Buffer.from(JSON.stringify({ version })))).toThrow(
      FormatVersionError,
    )
})
