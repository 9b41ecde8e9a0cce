/** Tests writing, publishing and aborting snapshots, including write failures. */

import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { ReadableStream } from 'node:stream/web'
import { describe, expect, test } from 'vitest'
import { builtInSites } from '../../../failpoints/index.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { SnapshotError, WriteFailedError } from '../../../src/base/index.ts'
import { needs } from '../../support/needs.ts'
import { openFiles } from '../../support/open-files.ts'
import { createFixture, createPattern, openStore, readAll, writeSnapshot } from './fixtures.ts'

const first = { index: 1, term: 1 }

describe('writing', () => {
  test('stores data from a pipeline, and lists nothing before finish()', async () => {
    const store = openStore()
    const data = createPattern(3_000_001)
    const writer = store.createWriter(first)
    await pipeline(
      Readable.from([data.subarray(0, 7), data.subarray(7, 2_000_000), data.subarray(2_000_000)]),
      writer,
    )
    expect(store.list()).toStrictEqual([])
    const info = await writer.finish()
    expect(info.bytes).toBe(data.length)
    expect(info.id).toBe(writer.id)
    expect(compareBytes(await readAll(store, info.id), data)).toBe(0)
  })

  test('stores data from a Web stream', async () => {
    const store = openStore()
    const data = createPattern(200_000)
    const writer = store.createWriter(first)
    const chunks = [data.subarray(0, 100_000), data.subarray(100_000)]
    const source = new ReadableStream<Uint8Array>({
      pull: (controller) => {
        const chunk = chunks.shift()
        if (chunk === undefined) controller.close()
        else controller.enqueue(chunk)
      },
    })
    await source.pipeTo(Writable.toWeb(writer))
    const { id } = await writer.finish()
    expect(compareBytes(await readAll(store, id), data)).toBe(0)
  })

  test('preserves the order of many small queued writes', async () => {
    const store = openStore()
    const writer = store.createWriter(first)
    for (let at = 0; at < 3000; at++) writer.write(`${at} `)
    const { id } = await writer.finish()
    expect(String(await readAll(store, id))).toBe(Array.from({ length: 3000 }, (_, at) => `${at} `).join(''))
  })

  test('accepts empty chunks', async () => {
    const store = openStore()
    const writer = store.createWriter(first)
    for (const chunk of ['', 'a', '', 'b', '']) writer.write(chunk)
    writer.end('')
    const { id } = await writer.finish()
    expect(String(await readAll(store, id))).toBe('ab')
  })

  test('applies backpressure at 1 MiB and emits drain', async () => {
    const writer = openStore().createWriter(first)
    const chunk = Buffer.alloc(64 * 1024)
    let accepted = 1
    while (writer.write(chunk)) accepted += 1
    expect(accepted * chunk.length).toBe(1024 * 1024)
    await once(writer, 'drain')
    expect(writer.writableLength).toBe(0)
    await writer.abort()
  })

  test('keeps concurrent snapshots separate', async () => {
    const store = openStore()
    const writers = [store.createWriter(first), store.createWriter(first)]
    for (let iteration = 0; iteration < 200; iteration++) {
      for (const [at, writer] of writers.entries()) writer.write(`${at}${iteration};`)
    }
    const infos = await Promise.all(writers.map((writer) => writer.finish()))
    const texts = await Promise.all(infos.map(async ({ id }) => String(await readAll(store, id))))
    const expected = [0, 1].map((at) =>
      Array.from({ length: 200 }, (_, iteration) => `${at}${iteration};`).join(''),
    )
    expect(texts).toStrictEqual(expected)
    expect(store.list()).toHaveLength(2)
  })
})

describe('finish()', () => {
  test('reports the size and duration to the observer', async () => {
    const { store, observer } = createFixture()
    await writeSnapshot(store, first, 'hello')
    const writer = store.createWriter(first, { operation: 'install' })
    writer.write('from a leader')
    await writer.finish()
    expect(observer.done).toMatchObject([
      { log: 'orders', kind: 'snapshot', bytes: 5 },
      { log: 'orders', kind: 'snapshot', bytes: 13 },
    ])
    expect(observer.done.every(({ durationMs }) => durationMs >= 0)).toBe(true)
    expect(observer.failed).toStrictEqual([])
  })

  test('is idempotent', async () => {
    const store = openStore()
    const writer = store.createWriter(first)
    const [info, repeated] = await Promise.all([writer.finish(), writer.finish()])
    expect(repeated).toStrictEqual(info)
    expect(await writer.finish()).toStrictEqual(info)
    expect(store.list()).toHaveLength(1)
  })

  test('rejects with the original error as the cause if the stream was destroyed', async () => {
    const { store, names, observer } = createFixture()
    const cause = new Error('the state machine stopped')
    const writer = store.createWriter(first)
    const source = Readable.from(
      (function* () {
        yield Buffer.alloc(10)
        throw cause
      })(),
    )
    await expect(pipeline(source, writer)).rejects.toBe(cause)
    const error = await writer.finish().catch((caught: unknown) => caught)
    expect(error).toBeInstanceOf(SnapshotError)
    expect(error).toMatchObject({ kind: 'closed', snapshot: writer.id, cause })
    expect(names()).toStrictEqual([])
    expect(observer.failed).toStrictEqual([])
  })
})

describe('abort()', () => {
  test('deletes a partial snapshot and makes finish() reject', async () => {
    const { store, names, observer } = createFixture()
    const writer = store.createWriter(first)
    writer.write(Buffer.alloc(500_000))
    writer.write(Buffer.alloc(500_000))
    expect(names()).toHaveLength(1)
    await writer.abort()
    expect(names()).toStrictEqual([])
    await expect(writer.finish()).rejects.toMatchObject({ kind: 'closed', snapshot: writer.id })
    expect([observer.done, observer.failed]).toStrictEqual([[], []])
    await writer.abort()
    await writeSnapshot(store)
    expect(store.list()).toHaveLength(1)
  })

  test('deletes the snapshot while finish() is flushing', async () => {
    needs('POSIX rules for deleting and renaming open files')
    const { store, names } = createFixture()
    const writer = store.createWriter(first)
    writer.end('data')
    const finishing = writer.finish()
    await once(writer, 'finish')
    await Promise.all([writer.abort(), expect(finishing).rejects.toMatchObject({ kind: 'closed' })])
    expect(names()).toStrictEqual([])
  })

  test('prevents publication just before the rename, even if cleanup is incomplete', async () => {
    const { store, directory, names, failpoints } = createFixture()
    const writer = store.createWriter(first)
    writeFileSync(join(directory, `${writer.id}.staging`, 'notes'), "another's")
    failpoints.arm('snapshot.finish.before_publish', () => void writer.abort())
    await expect(writer.finish()).rejects.toMatchObject({ kind: 'closed' })
    expect(names()).toStrictEqual([`${writer.id}.staging`])
  })

  test('has no effect after finish()', async () => {
    const store = openStore()
    const writer = store.createWriter(first)
    const info = await writer.finish()
    await writer.abort()
    expect(store.list()).toStrictEqual([info])
  })

  test('runs when an unfinished writer leaves an `await using` block', async () => {
    const { store, names } = createFixture()
    {
      await using writer = store.createWriter(first)
      writer.write('data')
    }
    expect(names()).toStrictEqual([])
  })

  test('deletes the snapshot when its pipeline is aborted', async () => {
    const { store, names } = createFixture()
    const writer = store.createWriter(first)
    const controller = new AbortController()
    const endless = Readable.from(
      (async function* () {
        for (let iteration = 0; ; iteration++) {
          if (iteration === 20) controller.abort()
          yield Buffer.alloc(1000)
        }
      })(),
    )
    await expect(pipeline(endless, writer, { signal: controller.signal })).rejects.toThrow(/abort/)
    await writer.abort()
    expect(names()).toStrictEqual([])
  })

  test('closes its files', async () => {
    needs('Linux')
    const store = openStore()
    const count = () => openFiles().length
    const before = count()
    for (let iteration = 0; iteration < 20; iteration++) {
      const writer = store.createWriter(first)
      writer.write('data')
      if (iteration % 2 === 0) await writer.abort()
      else await store.verify((await writer.finish()).id)
    }
    // Allow for descriptors opened by other tests in this process.
    expect(count()).toBeLessThan(before + 10)
  })
})

/** Failpoints on the write path. */
const writeSites = builtInSites
  .map(({ name }) => name)
  .filter((name) => /^snapshot\.(create|write|finish)/.test(name))

describe.each(writeSites)('failpoint %s', (site) => {
  test.each([
    ['return(ENOSPC)', 'no_space'],
    ['return(EIO)', 'io'],
    ['return', 'injected'],
    ['throw(no)', 'injected'],
  ] as const)(
    '%s discards the snapshot, notifies the observer and leaves the store usable',
    async (actions, reason) => {
      const { store, names, failpoints, observer } = createFixture()
      const older = await writeSnapshot(store)
      using _armed = failpoints.arm(site, `1*${actions}`)
      const error = await captureRejection(() => writeSnapshot(store, { index: 2 }))
      expect(error).toBeInstanceOf(WriteFailedError)
      expect(error).toMatchObject({ reason, log: 'orders', operation: 'create a snapshot', inDoubt: false })
      expect(names()).toStrictEqual([older.id])
      expect(store.list()).toStrictEqual([older])
      expect(observer.failed).toMatchObject([{ log: 'orders', operation: 'snapshot', reason, error }])
      expect(observer.done).toHaveLength(1)
      const next = await writeSnapshot(store, { index: 2 })
      expect(store.list()).toStrictEqual([next, older])
      expect(await store.latestUsable()).toStrictEqual({ info: next, unusable: [] })
    },
  )
})

async function captureRejection(call: () => Promise<unknown>): Promise<unknown> {
  try {
    await call()
  } catch (error) {
    return error
  }
  throw new Error('Expected the call to fail')
}

describe('a mid-stream write failure', () => {
  test('fails a pipeline with the same error as finish()', async () => {
    const { store, failpoints, names } = createFixture()
    failpoints.arm('snapshot.write', '2*off->return(ENOSPC)')
    const writer = store.createWriter(first)
    const chunks = Array.from({ length: 30 }, () => Buffer.alloc(300_000))
    const error = await captureRejection(() => pipeline(Readable.from(chunks), writer))
    expect(error).toMatchObject({ code: 'HOLDFAST_WRITE_FAILED', reason: 'no_space' })
    expect(await captureRejection(() => writer.finish())).toBe(error)
    expect(names()).toStrictEqual([])
  })

  test('rejects finish() without requiring an error listener', async () => {
    const { store, failpoints, names, observer } = createFixture()
    failpoints.arm('snapshot.write', 'return(ENOSPC)')
    const writer = store.createWriter(first)
    writer.write('data')
    await new Promise((resolve) => writer.once('close', resolve))
    await expect(writer.finish()).rejects.toMatchObject({ reason: 'no_space' })
    expect(names()).toStrictEqual([])
    expect(observer.failed).toHaveLength(1)
  })

  test('does not affect a concurrent snapshot', async () => {
    const { store, failpoints } = createFixture()
    const writer = store.createWriter(first)
    writer.write('a')
    await new Promise((resolve) => writer.write('b', resolve))
    failpoints.arm('snapshot.write', '1*return(ENOSPC)')
    await expect(writeSnapshot(store)).rejects.toMatchObject({ reason: 'no_space' })
    writer.write('c')
    const { id } = await writer.finish()
    expect(String(await readAll(store, id))).toBe('abc')
  })
})

describe('publishing', () => {
  test('hides the snapshot between the rename and the directory flush', async () => {
    const { store, failpoints, names } = createFixture()
    const seen: unknown[] = []
    failpoints.arm('snapshot.finish.after_publish', () => void seen.push(names(), store.list()))
    const { id } = await writeSnapshot(store)
    expect(seen).toStrictEqual([[id], []])
    expect(store.list()).toHaveLength(1)
  })

  test('hides the snapshot if the rollback fails, and finds it intact on reopen', async () => {
    const { store, failpoints, directory } = createFixture()
    const writer = store.createWriter(first)
    failpoints.arm('snapshot.finish.after_publish', () => {
      // Make the rollback fail by placing a non-empty directory at its rename target.
      mkdirSync(join(directory, `${writer.id}.removed`, 'in the way'), { recursive: true })
      return { value: 'EIO' }
    })
    writer.end('data')
    await expect(writer.finish()).rejects.toMatchObject({ reason: 'io' })
    expect(store.list()).toStrictEqual([])
    expect(() => store.open(writer.id)).toThrow(SnapshotError)
    await expect(store.remove(writer.id)).rejects.toBeInstanceOf(SnapshotError)
    const reopened = openStore({ directory })
    expect(String(await readAll(reopened, writer.id))).toBe('data')
  })
})
