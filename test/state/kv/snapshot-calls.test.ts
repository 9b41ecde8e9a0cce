/** The ordinary uses of `snapshot` and `restore` are safe or refused, also around a close or an abort. */
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { PassThrough, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { ClosedError, IdentityMismatchError } from '../../../src/base/index.ts'
import { FileStateMachine, type KeyValueStore } from '../../../src/state/kv/index.ts'
import { applyNext } from '../../support/apply-next.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { backends, fileAdapter, lmdbAdapter, startStore } from './adapters.ts'
import { bytes, put } from './file-state/fixtures.ts'

const owner = { storeId: 'node' }
const position = (index: number) => ({ index, term: 0, time: 0, revision: 0 })

async function imageAt(index: number) {
  const source = await startStore(fileAdapter, {}, fastDirectory())
  await source.applyBatch([], position(index))
  const { at, data } = await source.snapshot()
  return { at, image: await buffer(data) }
}

/** Starts a restore, and returns once it waits for its source. */
async function stallRestore(store: KeyValueStore) {
  let notifyRead = () => {}
  const isRead = new Promise<void>((resolve) => {
    notifyRead = resolve
  })
  const source = new Readable({ read: () => notifyRead() })
  const outcome = store.restore(source, position(9)).catch((error: unknown) => error)
  await isRead
  return { source, outcome }
}

describe.each(backends)('$name', (adapter) => {
  const start = (directory = fastDirectory()) => startStore(adapter, {}, directory)

  test('the chunks of a snapshot belong to the caller', async () => {
    const store = await start()
    await store.execute(['a', 'b', 'c'].map((key) => put(key, key.repeat(600_000))))
    const { at, data } = await store.snapshot()
    const chunks: Uint8Array[] = []
    for await (const chunk of data) chunks.push(chunk)
    await store.execute([put('a', 'later')])
    await store.restore(chunks, at)
    expect(store.get(bytes('a'))?.value).toHaveLength(600_000)
  })

  test('a restore refuses data that is neither bytes nor a sequence of chunks', async () => {
    await using store = await start()
    const { at, image } = await imageAt(1)
    for (const data of ['text', ['text'], Promise.resolve([image]), undefined])
      await expect(store.restore(data as never, at)).rejects.toMatchObject({ argument: 'data' })
    await store.restore(image, at)
  })

  test('a source that fails before its first read fails only the restore', async () => {
    await using store = await start()
    await store.execute([put('a', 'b')])
    const earlier = store.flush()
    const source = new PassThrough().destroy(new Error('reset by the peer'))
    await expect(store.restore(source, position(9))).rejects.toThrow('reset by the peer')
    await earlier
  })

  test('a connection that breaks during a restore is no failure of the store', async () => {
    const failures: unknown[] = []
    const observer = { onFailure: (event: unknown) => void failures.push(event) }
    await using store = await startStore(adapter, { observer }, fastDirectory())
    await using server = createServer((socket) => socket.once('data', () => socket.resetAndDestroy()))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
    socket.write('send a snapshot')
    await expect(store.restore(socket, position(9))).rejects.toMatchObject({ code: 'ECONNRESET' })
    expect([store.state, failures]).toEqual(['running', []])
  })

  test('close() cancels a stalled Web stream', async () => {
    const store = await start()
    const calls: string[] = []
    const source = { pull: () => void calls.push('pull'), cancel: () => void calls.push('cancel') }
    const outcome = store
      .restore(new ReadableStream(source, { highWaterMark: 0 }), position(9))
      .catch((error: unknown) => error)
    await expect.poll(() => calls, { timeout: 30_000 }).toEqual(['pull'])
    await store.close()
    expect([await outcome, calls]).toEqual([expect.any(ClosedError), ['pull', 'cancel']])
  })

  test('a snapshot cannot be read after its release', async () => {
    const store = await start()
    await applyNext(store, [put('a', 'earlier')])
    const { data, release } = await store.snapshot()
    const reading = buffer(data)
    release()
    await expect(reading).rejects.toMatchObject({ name: 'SnapshotError', kind: 'closed' })
  })

  test('the state of an engine never moves backward, however it was opened', async () => {
    const directory = fastDirectory()
    const [older, same, newer] = await Promise.all([imageAt(1), imageAt(2), imageAt(3)])
    await using owned = adapter.create(directory)
    await owned.disk.open(owner)
    const applying = owned.applyBatch([], position(2))
    await expect(owned.restore([older.image], older.at)).rejects.toMatchObject({ kind: 'mismatch' })
    await applying
    await owned.restore([same.image], same.at)
    await owned.restore([newer.image], newer.at)
    await owned.close()
    const started = await start(directory)
    await expect(started.restore([same.image], same.at)).rejects.toMatchObject({ kind: 'mismatch' })
    await expect(started.reset()).rejects.toThrow(IdentityMismatchError)
    expect(started.applied().index).toBe(3)
  })

  test('a refused restore closes its source', async () => {
    const store = await start()
    const { at, image } = await imageAt(1)
    const [unread, corrupt, late] = [new PassThrough(), new PassThrough(), new PassThrough()]
    await expect(store.restore(unread, { ...at, index: -1 })).rejects.toThrow('Invalid index')
    corrupt.write(Buffer.alloc(image.length))
    await expect(store.restore(corrupt, at)).rejects.toMatchObject({ kind: 'corrupt' })
    const generator = (function* () {
      for (;;) yield new Uint8Array(100)
    })()
    await expect(store.restore(generator, at)).rejects.toMatchObject({ kind: 'corrupt' })
    await store.close()
    await expect(store.restore(late, at)).rejects.toThrow(ClosedError)
    expect([unread.destroyed, corrupt.destroyed, late.destroyed, generator.next().done]).toEqual(
      Array(4).fill(true),
    )
  })

  test('close() ends a stalled restore, and keeps the state', async () => {
    const directory = fastDirectory()
    const store = await start(directory)
    await applyNext(store, [put('a', 'kept')])
    const { source, outcome } = await stallRestore(store)
    await store.close()
    expect([await outcome, source.destroyed]).toEqual([expect.any(ClosedError), true])
    expect((await start(directory)).size().keys).toBe(1)
  })

  test('after abort(), a stalled restore deletes nothing, and no queued batch reaches the reopened store', async () => {
    const directory = fastDirectory()
    await using store = adapter.create(directory)
    await store.disk.open(owner)
    const first = await stallRestore(store)
    store.abort()
    const names = readdirSync(directory)
    expect(await first.outcome).toBeInstanceOf(ClosedError)
    expect(readdirSync(directory)).toEqual(names)
    await store.disk.open(owner)
    await stallRestore(store)
    const queued = store.applyBatch([], position(1)).catch((error: unknown) => error)
    store.abort()
    await store.disk.open(owner)
    expect([await queued, store.applied().index]).toEqual([expect.any(ClosedError), 0])
  })

  test('no write succeeds once abort() has been called during it', async () => {
    const failpoints = new FailpointRegistry()
    const store = await startStore(adapter, { failpoints }, fastDirectory())
    failpoints.arm('state.apply.after', () => store.abort())
    await expect(store.execute([put('a', 'lost')])).rejects.toThrow(ClosedError)
  })

  test('a restore that is aborted just before its commit point changes no file', async () => {
    const [directory, failpoints] = [fastDirectory(), new FailpointRegistry()]
    const store = await startStore(adapter, { failpoints }, directory)
    const { at, image } = await imageAt(1)
    let names: string[] = []
    const abort = () => {
      store.abort()
      names = readdirSync(directory)
    }
    failpoints.arm(
      adapter === lmdbAdapter ? 'state.install.publish' : 'state.files.checkpoint.written',
      abort,
    )
    await expect(store.restore([image], at)).rejects.toThrow(ClosedError)
    expect(readdirSync(directory)).toEqual(names)
    expect((await start(directory)).applied().index).toBe(0)
  })
})

test('disk.open() refuses an invalid owner before it creates anything', async () => {
  const directory = fastDirectory()
  await using store = new FileStateMachine(directory)
  for (const invalid of ['node', {}, { storeID: 'node' }, { ...owner, observer: {} }])
    await expect(store.disk.open(invalid as never)).rejects.toMatchObject({ name: 'InvalidArgumentError' })
  expect(readdirSync(directory)).toEqual([])
  await store.disk.open(owner)
})
