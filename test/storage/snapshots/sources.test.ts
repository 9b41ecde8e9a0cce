/** `write` publishes a snapshot only with all the data of its source, and always closes that source. */
import { getEventListeners, once } from 'node:events'
import { PassThrough, Readable } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { createSource, sha256Of, sourceKinds } from '../../support/byte-sources.ts'
import { createFixture, createPattern, readAll } from './fixtures.ts'

const first = { index: 1, term: 1 }

describe.each(sourceKinds)('%s', (kind) => {
  test('is stored and closed', async () => {
    const { store } = createFixture()
    const { data, isClosed } = createSource(kind, ['a', 'b'])
    const { signal } = new AbortController()
    const { id } = await store.write(first, data, { sha256: sha256Of('ab'), signal })
    expect(`${await readAll(store, id)}`).toBe('ab')
    expect([isClosed(), getEventListeners(signal, 'abort')]).toEqual([true, []])
  })

  test('that fails publishes nothing, and its error is not counted against the store', async () => {
    const { store, names, observer } = createFixture()
    const reset = Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' })
    await expect(store.write(first, createSource(kind, ['a'], reset).data)).rejects.toBe(reset)
    expect([names(), observer.failed]).toEqual([[], []])
  })

  test('that ends early publishes nothing, and raises no alert of corruption', async () => {
    const { store, names, observer } = createFixture()
    const writing = store.write(first, createSource(kind, ['a']).data, { sha256: sha256Of('ab') })
    await expect(writing).rejects.toMatchObject({
      kind: 'corrupt',
      message: expect.stringMatching(/ended early/),
    })
    expect([names(), observer.failed]).toEqual([[], []])
  })

  test('that stalls is closed by a signal', async () => {
    const { store, names, observer } = createFixture()
    const { data, drained, isClosed } = createSource(kind, ['a'], 'stalls')
    const controller = new AbortController()
    const writing = store.write(first, data, { signal: controller.signal })
    await drained
    const reason = new Error('A new leader')
    controller.abort(reason)
    await expect(writing).rejects.toBe(reason)
    expect([isClosed(), names(), observer.failed]).toEqual([true, [], []])
  })

  test('that stalls is closed with the store', async () => {
    const { store, names } = createFixture()
    const { data, drained, isClosed } = createSource(kind, ['a'], 'stalls')
    const writing = store.write(first, data)
    await drained
    store.close()
    await expect(writing).rejects.toMatchObject({ kind: 'closed' })
    expect([isClosed(), names()]).toEqual([true, []])
  })

  test('that stalls is closed by a failed write, which is reported once', async () => {
    const { store, failpoints, observer } = createFixture()
    failpoints.arm('snapshot.write', 'return(ENOSPC)')
    const { data, isClosed } = createSource(kind, ['a'], 'stalls')
    await expect(store.write(first, data)).rejects.toMatchObject({ reason: 'no_space' })
    expect([isClosed(), observer.failed.length]).toEqual([true, 1])
  })

  test('is closed if the call is refused', async () => {
    const { store } = createFixture()
    const { data, isClosed } = createSource(kind, ['a'])
    await expect(store.write({ index: -1, term: 1 }, data)).rejects.toMatchObject({ argument: 'index' })
    expect(isClosed()).toBe(true)
  })
})

test.each<[string, () => never]>([
  [
    'a generator',
    function* () {
      yield Buffer.from('a')
    } as never,
  ],
  ['an iterator that cannot be closed', () => [Buffer.from('a'), Buffer.from('b')].values() as never],
  ['a Node stream', () => Readable.from([Buffer.from('a')]) as never],
  ['a Web stream', () => new Blob(['a']).stream() as never],
])('a retry with %s is refused', async (_, create) => {
  const { store, failpoints, names } = createFixture()
  const data = create()
  failpoints.arm('snapshot.create', '1*return(ENOSPC)')
  await expect(store.write(first, data)).rejects.toMatchObject({ reason: 'no_space' })
  await expect(store.write(first, data)).rejects.toMatchObject({ argument: 'data' })
  expect(names()).toEqual([])
})

test('a source without chunks is not taken for an empty state', async () => {
  await expect(createFixture().store.write(first, Readable.from([]))).rejects.toThrow(/no chunks/)
})

test('a stream that has begun to flow to another listener is refused', async () => {
  const stream = new PassThrough().on('data', () => undefined)
  await Promise.all([once(stream, 'data'), stream.write('a')])
  const writing = createFixture().store.write(first, stream)
  stream.end('b')
  await expect(writing).rejects.toThrow(/another reader/)
})

test('a Web stream that has been read in part is refused', async () => {
  const stream = Readable.toWeb(Readable.from([Buffer.from('a'), Buffer.from('b')]))
  const reader = stream.getReader()
  await reader.read()
  reader.releaseLock()
  await expect(createFixture().store.write(first, stream)).rejects.toThrow(/another reader/)
})

describe.each<[string, (stream: Readable) => unknown]>([
  ['a listener', (stream) => stream.on('data', () => undefined)],
  ['a pipe that is full', (stream) => stream.pipe(new PassThrough({ highWaterMark: 1 }))],
  ['a single read', (stream) => stream.read(1)],
  ['an iterator', (stream) => stream.toArray().catch(() => undefined)],
])('a stream with %s as its second reader', (_, read) => {
  const steps = [0, 1, 2, 3]

  test('is stored in full or refused, whenever each reader starts', async () => {
    for (const readsAt of steps)
      for (const writesAt of steps) {
        const { store } = createFixture()
        const stream = new PassThrough()
        let outcome: Promise<string> | undefined
        for (const step of steps) {
          stream.write(`${step}`)
          if (step === readsAt) read(stream)
          if (step === writesAt)
            outcome = store.write(first, stream).then(async ({ id }) => `${await readAll(store, id)}`, String)
          await setImmediate()
        }
        stream.end('end')
        expect(await outcome, JSON.stringify({ readsAt, writesAt })).toMatch(/^0123end$|another reader/)
      }
  })
})

test('an empty state is stored if the caller says so', async () => {
  const { store } = createFixture()
  expect(await store.write(first, new Uint8Array())).toMatchObject({ bytes: 0 })
  expect(await store.write(first, [].values(), { sha256: sha256Of('') })).toMatchObject({ bytes: 0 })
})

test.each([
  ['text'],
  [''],
  [['text']],
  [undefined],
  [new ArrayBuffer(1)],
  [Promise.resolve(Uint8Array.of(1))],
  [Readable.from(['text'])],
])('data that is not bytes is refused (%#)', async (data) => {
  const { store, names, observer } = createFixture()
  await expect(store.write(first, data as never)).rejects.toMatchObject({ argument: 'data' })
  expect([names(), observer.failed.length]).toEqual([[], 1])
})

test('bytes of any size are copied before the call returns', async () => {
  const { store } = createFixture()
  const data = createPattern(3_000_001)
  const writing = store.write(first, data)
  data.fill(0)
  expect((await writing).sha256).toBe(sha256Of(createPattern(3_000_001)))
})

test("the checksum in the metadata of a peer's snapshot is not ignored", async () => {
  const { store } = createFixture()
  const info = await createFixture().store.write(
    { ...first, membership: Uint8Array.of(1) },
    Buffer.from('ab'),
  )
  await expect(store.write(info, Buffer.from('a'))).rejects.toMatchObject({ kind: 'corrupt' })
  expect((await store.write(info, Buffer.from('ab'))).membership).toEqual(info.membership)
})

test.each([
  ['snapshot.finish.before_publish', 0],
  ['snapshot.finish.after_publish', 1],
])('a signal at %s leaves %i snapshots, as the outcome of the call says', async (site, count) => {
  const { store, failpoints, names } = createFixture()
  const controller = new AbortController()
  failpoints.arm(site, () => controller.abort())
  const [outcome] = await Promise.allSettled([
    store.write(first, Buffer.from('a'), { signal: controller.signal }),
  ])
  expect([outcome.status, names().length]).toEqual([count ? 'fulfilled' : 'rejected', count])
})

test('a chunk whose buffer is detached publishes nothing', async () => {
  const { store, names } = createFixture()
  const lost = Uint8Array.of(2)
  structuredClone(lost, { transfer: [lost.buffer] })
  await expect(store.write(first, [Uint8Array.of(1), lost].values())).rejects.toThrow('is detached')
  await expect(store.write(first, lost)).rejects.toThrow('is detached')
  expect(names()).toEqual([])
})

test('a large chunk that is detached while it is written publishes nothing', async () => {
  const { store, failpoints, names } = createFixture()
  const chunk = new Uint8Array(3_000_000)
  failpoints.arm('snapshot.write', () => {
    if (chunk.length > 0) structuredClone(chunk, { transfer: [chunk.buffer] })
  })
  await expect(store.write(first, [chunk].values())).rejects.toThrow('is detached')
  expect(names()).toEqual([])
})
