/** Tests streaming reads and checksum verification. */
import { once } from 'node:events'
import { truncateSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { describe, expect, test } from 'vitest'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { SnapshotError } from '../../../src/base/index.ts'
import {
  createFixture,
  createPattern,
  openStore,
  readAll,
  readUntilError,
  snapshotFilePath,
  writeSnapshot,
} from './fixtures.ts'

const chunkBytes = 256 * 1024

async function flipBit(path: string, at: number): Promise<void> {
  const file = await open(path, 'r+')
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, at)
  await file.write(Buffer.of((buffer[0] ?? 0) ^ 0x10), 0, 1, at)
  await file.close()
}

describe('open()', () => {
  test.each([0, 1, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3 * chunkBytes])(
    'reads back a snapshot of %i bytes',
    async (bytes) => {
      const store = openStore()
      const data = createPattern(bytes)
      const { id } = await writeSnapshot(store, {}, data)
      expect(compareBytes(await readAll(store, id), data)).toBe(0)
    },
  )

  test('exposes the snapshot metadata', async () => {
    const store = openStore()
    const info = await writeSnapshot(store)
    const reader = store.open(info.id)
    expect(reader.info).toStrictEqual(info)
    reader.destroy()
  })

  test('continues reading after the snapshot is removed', async () => {
    const store = openStore()
    const data = createPattern(5 * chunkBytes)
    const { id } = await writeSnapshot(store, {}, data)
    const chunks: Uint8Array[] = []
    for await (const chunk of store.open(id)) {
      if (chunks.length === 0) await store.remove(id)
      chunks.push(chunk)
    }
    expect(compareBytes(Buffer.concat(chunks), data)).toBe(0)
    expect(store.list()).toStrictEqual([])
  })

  test('works as a Web stream', async () => {
    const store = openStore()
    const data = createPattern(3 * chunkBytes)
    const { id } = await writeSnapshot(store, {}, data)
    const chunks: Uint8Array[] = []
    for await (const chunk of Readable.toWeb(store.open(id))) chunks.push(chunk)
    expect(compareBytes(Buffer.concat(chunks), data)).toBe(0)
  })

  test('respects backpressure', async () => {
    const { store, failpoints, directory } = createFixture()
    const { id } = await writeSnapshot(store, {}, Buffer.alloc(40 * chunkBytes))
    using reads = failpoints.arm('snapshot.read', 'off')
    const reader = store.open(id)
    await once(reader, 'readable')
    // Wait as long as a second reader takes to read the entire snapshot.
    await openStore({ directory }).verify(id)
    // Two chunks fill the stream's buffer, and another is in flight.
    expect(reads.hits).toBeLessThanOrEqual(4)
    reader.destroy()
  })
})

describe('reading a corrupt snapshot', () => {
  test.each([0, 1, chunkBytes, 2 * chunkBytes - 1, 2 * chunkBytes, 3 * chunkBytes - 1])(
    'fails before the last chunk after a bit flip at offset %i',
    async (at) => {
      const { store, directory, observer } = createFixture()
      const { id } = await writeSnapshot(store, {}, createPattern(3 * chunkBytes))
      await flipBit(snapshotFilePath(directory, id, 'data'), at)
      const { data, error } = await readUntilError(store, id)
      expect(data.length).toBeLessThanOrEqual(2 * chunkBytes)
      expect(error).toBeInstanceOf(SnapshotError)
      expect(error).toMatchObject({ kind: 'corrupt', snapshot: id, reason: 'corrupt' })
      expect(observer.failed).toMatchObject([{ operation: 'read', reason: 'corrupt', error }])
    },
  )

  test('emits no data if the snapshot is a single chunk', async () => {
    const { store, directory } = createFixture()
    const { id } = await writeSnapshot(store)
    await flipBit(snapshotFilePath(directory, id, 'data'), 3)
    expect((await readUntilError(store, id)).data).toStrictEqual(Buffer.alloc(0))
  })

  test('makes a pipeline fail', async () => {
    const { store, directory } = createFixture()
    const { id } = await writeSnapshot(store, {}, createPattern(2 * chunkBytes))
    await flipBit(snapshotFilePath(directory, id, 'data'), 5)
    const sink = new Writable({ write: (_chunk, _encoding, done) => done() })
    await expect(pipeline(store.open(id), sink)).rejects.toMatchObject({ kind: 'corrupt' })
    expect(sink.writableFinished).toBe(false)
  })

  test('reports truncation during the read as incomplete', async () => {
    const { store, directory } = createFixture()
    const { id } = await writeSnapshot(store, {}, createPattern(8 * chunkBytes))
    const reader = store.open(id)
    truncateSync(snapshotFilePath(directory, id, 'data'), 3 * chunkBytes + 5)
    const reading = (async () => {
      for await (const _chunk of reader);
    })()
    await expect(reading).rejects.toMatchObject({ kind: 'incomplete' })
  })

  test('reports growth during the read as corrupt', async () => {
    const { store, directory } = createFixture()
    const { id } = await writeSnapshot(store)
    const reader = store.open(id)
    writeFileSync(snapshotFilePath(directory, id, 'data'), 'more', { flag: 'a' })
    const reading = (async () => {
      for await (const _chunk of reader);
    })()
    await expect(reading).rejects.toMatchObject({ kind: 'corrupt' })
  })
})

describe.each(['snapshot.open', 'snapshot.read'] as const)('failpoint %s', (site) => {
  test.each(['return', 'return(EIO)', 'throw(no)'])(
    'reports the action %s as corruption',
    async (actions) => {
      const { store, failpoints, observer } = createFixture()
      const { id } = await writeSnapshot(store)
      failpoints.arm(site, `1*${actions}`)
      await expect(store.verify(id)).rejects.toMatchObject({ kind: 'corrupt', snapshot: id })
      expect(observer.failed).toHaveLength(1)
      await store.verify(id)
    },
  )
})

describe('latestUsable()', () => {
  test('falls back to an older snapshot and reports each corrupt one', async () => {
    const { store, directory } = createFixture()
    const oldest = await writeSnapshot(store, { index: 1 })
    const usable = await writeSnapshot(store, { index: 2 })
    const flipped = await writeSnapshot(store, { index: 3 })
    const without = await writeSnapshot(store, { index: 4 })
    await flipBit(snapshotFilePath(directory, flipped.id, 'data'), 0)
    await flipBit(snapshotFilePath(directory, without.id, 'metadata'), 9)
    const { info, unusable } = await store.latestUsable()
    expect(info).toStrictEqual(usable)
    expect(unusable).toMatchObject([
      { id: without.id, error: { kind: 'corrupt' } },
      { id: flipped.id, error: { kind: 'corrupt' } },
    ])
    expect(store.list().map(({ id }) => id)).toStrictEqual([flipped.id, usable.id, oldest.id])
    expect(store.unusable()).toMatchObject([{ id: without.id }])
  })

  test('returns no snapshot if all are corrupt', async () => {
    const { store, failpoints } = createFixture()
    await writeSnapshot(store, { index: 1 })
    await writeSnapshot(store, { index: 2 })
    failpoints.arm('snapshot.read', 'return')
    const { info, unusable } = await store.latestUsable()
    expect(info).toBe(undefined)
    expect(unusable).toHaveLength(2)
  })

  test('reports EMFILE as a failed read, not as corruption', async () => {
    const { store, failpoints } = createFixture()
    await writeSnapshot(store)
    failpoints.arm('snapshot.read', () => {
      throw Object.assign(new Error('too many open files'), { code: 'EMFILE' })
    })
    await expect(store.latestUsable()).rejects.toMatchObject({
      code: 'HOLDFAST_READ_FAILED',
      cause: { code: 'EMFILE' },
    })
  })

  test('skips a snapshot that is removed concurrently', async () => {
    const { store, failpoints } = createFixture()
    const older = await writeSnapshot(store, { index: 1 })
    const newer = await writeSnapshot(store, { index: 2 })
    let removing: Promise<void> | undefined
    failpoints.arm('snapshot.read', () => {
      failpoints.disarmAll()
      removing = store.remove(older.id)
      return { value: undefined }
    })
    expect(await store.latestUsable()).toMatchObject({ info: undefined, unusable: [{ id: newer.id }] })
    await removing
  })
})

describe('cancellation', () => {
  test('fails the read with an AbortError without reporting corruption', async () => {
    const { store, observer } = createFixture()
    const { id } = await writeSnapshot(store, {}, createPattern(8 * chunkBytes))
    const controller = new AbortController()
    const reading = (async () => {
      for await (const _chunk of store.open(id, { signal: controller.signal })) controller.abort()
    })()
    await expect(reading).rejects.toMatchObject({ name: 'AbortError' })
    expect(observer.failed).toStrictEqual([])
    expect(await store.retain(1)).toBe(0)
    await store.verify(id)
  })

  test('aborts verify() and latestUsable()', async () => {
    const store = openStore()
    const { id } = await writeSnapshot(store, {}, createPattern(8 * chunkBytes))
    for (const start of [
      (signal: AbortSignal) => store.verify(id, { signal }),
      (signal: AbortSignal) => store.latestUsable({ signal }),
    ]) {
      const controller = new AbortController()
      const ended = expect(start(controller.signal)).rejects.toMatchObject({ name: 'AbortError' })
      controller.abort()
      await ended
    }
  })

  test('ignores the failure of an in-flight read after the stream is destroyed', async () => {
    const { store, failpoints, observer } = createFixture()
    const { id } = await writeSnapshot(store)
    const reader = store.open(id)
    failpoints.arm('snapshot.read', () => {
      reader.destroy()
      return { value: undefined }
    })
    reader.resume()
    await once(reader, 'close')
    expect(observer.failed).toStrictEqual([])
  })

  test('rejects if the signal is already aborted', async () => {
    const store = openStore()
    const { id } = await writeSnapshot(store)
    await expect(store.verify(id, { signal: AbortSignal.abort() })).rejects.toMatchObject({
      name: 'AbortError',
    })
  })
})
