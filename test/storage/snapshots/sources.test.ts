/** A snapshot is published only with all the data of its sources. */
import { once } from 'node:events'
import { PassThrough, Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { expect, test } from 'vitest'
import type { SnapshotWriter } from '../../../src/storage/snapshots/index.ts'
import { createFixture, readAll } from './fixtures.ts'

type Fill = (writer: SnapshotWriter) => unknown

const first = { index: 1, term: 1 }
const whole = () => Readable.from(['a', 'b'])

async function* stalled() {
  yield await new Promise<string>(() => undefined)
}

/** Pipes a source that delivers `a` and then stalls. */
async function pipeStalled(writer: SnapshotWriter): Promise<PassThrough> {
  const source = new PassThrough()
  source.pipe(writer)
  await Promise.all([once(source, 'data'), source.write('a')])
  return source
}

test.each<[string, Fill]>([
  ['pipe() that nothing awaits', (writer) => void whole().pipe(writer)],
  ['a pipeline that nothing awaits', (writer) => void pipeline(whole(), writer).catch(() => undefined)],
  ['an iterator that nothing awaits', (writer) => void pipeline(stalled(), writer).catch(() => undefined)],
  [
    'a Web stream that nothing awaits',
    (writer) => void new ReadableStream().pipeTo(Writable.toWeb(writer)).catch(() => undefined),
  ],
  [
    'a stream that has already been read',
    async (writer) => {
      const source = whole()
      await source.toArray()
      source.pipe(writer)
    },
  ],
  [
    'a source that was destroyed and unpiped',
    async (writer) => (await pipeStalled(writer)).destroy().unpipe(writer),
  ],
  ['a source that was destroyed', async (writer) => (await pipeStalled(writer)).destroy()],
  [
    'a source that end() has cut off',
    (writer) => pipeStalled(writer).then(() => once(writer.end(), 'unpipe')),
  ],
  [
    'one of two sources',
    (writer) => {
      new PassThrough().pipe(writer, { end: false })
      return pipeline(whole(), writer)
    },
  ],
])('finish() refuses %s, and leaves no files', async (_, fill) => {
  const { store, names } = createFixture()
  const writer = store.create(first)
  const filling = fill(writer)
  if (filling !== undefined) await filling
  await expect(writer.finish()).rejects.toMatchObject({ name: 'InvalidArgumentError', argument: 'source' })
  expect(names()).toEqual([])
})

test('finish() fails if a loop delivers data after the end', async () => {
  const { store, names } = createFixture()
  const writer = store.create(first)
  writer.once('finish', () => writer.write('a'))
  await expect(writer.finish()).rejects.toMatchObject({ cause: { code: 'ERR_STREAM_WRITE_AFTER_END' } })
  expect(names()).toEqual([])
})

test.each<[string, Fill]>([
  ['write() without end()', (writer) => writer.write('ab')],
  ['a pipeline from a stream', (writer) => pipeline(whole(), writer)],
  ['a pipeline from an iterator', (writer) => pipeline(['a', 'b'].values(), writer)],
  [
    'an iterator that leaves the writer open',
    (writer) => pipeline(['a', 'b'].values(), writer, { end: false }),
  ],
  ['a Web stream', (writer) => Readable.toWeb(whole()).pipeTo(Writable.toWeb(writer))],
  ['end() with a listener for drain', (writer) => writer.on('drain', () => undefined).end('ab')],
  ['pipe() until the writer has finished', (writer) => once(whole().pipe(writer), 'finish')],
  [
    'two sources in turn',
    async (writer) => {
      for (const text of ['a', 'b']) await pipeline(Readable.from([text]), writer, { end: false })
    },
  ],
  [
    'a source that the caller has unpiped',
    async (writer) => {
      const source = await pipeStalled(writer)
      source.unpipe(writer)
      writer.write('b')
    },
  ],
  [
    'a call from the first listener of the end',
    (writer) =>
      new Promise((resolve) =>
        whole()
          .on('end', () => resolve(writer.finish()))
          .pipe(writer),
      ),
  ],
])('finish() accepts %s', async (_, fill) => {
  const { store } = createFixture()
  const writer = store.create(first)
  await fill(writer)
  expect(String(await readAll(store, (await writer.finish()).id))).toBe('ab')
})

test('finish() accepts a call from the first listener of the end, after backpressure', async () => {
  const writer = createFixture().store.create(first)
  const chunks = [Buffer.alloc(writer.writableHighWaterMark), Buffer.alloc(1)]
  const source = Readable.from(chunks)
  const finished = new Promise((resolve) => source.on('end', () => resolve(writer.finish())))
  source.pipe(writer)
  expect(await finished).toMatchObject({ bytes: writer.writableHighWaterMark + 1 })
})

test('leaves no listener on a source that outlives it, such as a connection', async () => {
  const writer = createFixture().store.create(first)
  const source = (await pipeStalled(writer)).unpipe(writer)
  await writer.finish()
  expect(source.listenerCount('end')).toBe(0)
})
