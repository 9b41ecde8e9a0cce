/** Tests the detection of missing, truncated, extended, swapped, unexpected and modified snapshot files. */

import { execFileSync } from 'node:child_process'
import {
  cpSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { encodeFrame } from '../../../src/base/codec/index.ts'
import { FormatVersionError, SnapshotError } from '../../../src/base/index.ts'
import type { SnapshotInfo, SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { needs } from '../../support/needs.ts'
import { createFixture, createPattern, readAll, snapshotFilePath, writeSnapshot } from './fixtures.ts'

const chunkBytes = 256 * 1024

interface Fixture {
  readonly store: SnapshotStore
  readonly directory: string
  /** Snapshot to corrupt. `older` stays intact. */
  readonly info: SnapshotInfo
  readonly older: SnapshotInfo
}

async function twoSnapshots(bytes = 100): Promise<Fixture> {
  const { store, directory } = createFixture()
  const older = await writeSnapshot(store, { index: 1 }, 'older')
  const membership = Uint8Array.of(1, 2)
  const info = await writeSnapshot(store, { index: 2, term: 3, membership }, createPattern(bytes))
  return { store, directory, info, older }
}

async function verifyError(store: SnapshotStore, id: string): Promise<unknown> {
  return store.verify(id).then(
    () => undefined,
    (error: unknown) => error,
  )
}

/** Asserts that the snapshot is unusable, and that older and newer snapshots are unaffected. */
async function expectUnusable({ store, info, older }: Fixture, kind: string): Promise<void> {
  const error = await verifyError(store, info.id)
  expect(error).toBeInstanceOf(SnapshotError)
  expect(error).toMatchObject({ kind, snapshot: info.id, code: 'HOLDFAST_SNAPSHOT' })
  const { info: usable, unusable } = await store.latestUsable()
  expect(usable).toStrictEqual(older)
  expect(unusable).toMatchObject([{ id: info.id, error: { kind } }])
  expect(await store.retain(1)).toBe(0)
  expect(String(await readAll(store, older.id))).toBe('older')
  const newer = await writeSnapshot(store, { index: 3 })
  expect((await store.latestUsable()).info).toStrictEqual(newer)
}

/** Extends `expectUnusable` to assert that the problem is detected without reading the data. */
async function expectListedUnusable(fixture: Fixture, kind: string): Promise<void> {
  const { store, info, older } = fixture
  expect(store.list()).toStrictEqual([older])
  expect(store.unusable()).toMatchObject([{ id: info.id, error: { kind } }])
  await expectUnusable(fixture, kind)
}

describe('metadata', () => {
  test('reports a bit flip in any byte as corrupt', async () => {
    const { store, directory, info, older } = await twoSnapshots()
    const path = snapshotFilePath(directory, info.id, 'metadata')
    const bytes = readFileSync(path)
    for (let at = 0; at < bytes.length; at++) {
      for (const bit of [1, 2, 128]) {
        const corrupted = Buffer.from(bytes)
        corrupted[at] = (corrupted[at] ?? 0) ^ bit
        writeFileSync(path, corrupted)
        const found = store.unusable()
        expect([at, bit, found.map(({ id }) => id)]).toStrictEqual([at, bit, [info.id]])
        const [error] = found.map((each) => each.error)
        // A flipped version byte is corruption, not a newer format, because the checksum matches version 1.
        expect([at, bit, error instanceof SnapshotError && error.kind]).toStrictEqual([at, bit, 'corrupt'])
      }
    }
    expect(store.list()).toStrictEqual([older])
    writeFileSync(path, bytes)
    expect(store.list()).toStrictEqual([info, older])
  })

  test('rejects a truncated or extended file', async () => {
    const { store, directory, info, older } = await twoSnapshots()
    const path = snapshotFilePath(directory, info.id, 'metadata')
    const bytes = readFileSync(path)
    for (let length = 0; length < bytes.length; length++) {
      writeFileSync(path, bytes.subarray(0, length))
      expect([length, store.list()]).toStrictEqual([length, [older]])
    }
    writeFileSync(path, Buffer.concat([bytes, Buffer.of(0)]))
    expect(store.unusable()).toMatchObject([{ error: { kind: 'corrupt' } }])
  })

  test('rejects an oversized file without reading it', async () => {
    const fixture = await twoSnapshots()
    truncateSync(snapshotFilePath(fixture.directory, fixture.info.id, 'metadata'), 2 ** 40)
    await expectListedUnusable(fixture, 'corrupt')
  })

  test('reports a file from another snapshot as corrupt', async () => {
    const fixture = await twoSnapshots()
    const { directory, info } = fixture
    const other = await writeSnapshot(
      fixture.store,
      { index: 2, term: 3, membership: Uint8Array.of(1, 2) },
      createPattern(100),
    )
    const bytes = readFileSync(snapshotFilePath(directory, other.id, 'metadata'))
    await fixture.store.remove(other.id)
    writeFileSync(snapshotFilePath(directory, info.id, 'metadata'), bytes)
    await expectListedUnusable(fixture, 'corrupt')
  })

  test('reports a manually renamed snapshot as corrupt', async () => {
    const { store, directory, info, older } = await twoSnapshots()
    const renamed = info.id.replace(/^0/, '1')
    renameSync(join(directory, info.id), join(directory, renamed))
    expect(store.unusable()).toMatchObject([{ id: renamed, error: { kind: 'corrupt' } }])
    expect((await store.latestUsable()).info).toStrictEqual(older)
  })

  test('reports a missing file as incomplete', async () => {
    const fixture = await twoSnapshots()
    rmSync(snapshotFilePath(fixture.directory, fixture.info.id, 'metadata'))
    await expectListedUnusable(fixture, 'incomplete')
  })

  test('reports FormatVersionError for a newer payload and falls back to an older snapshot', async () => {
    const { store, directory, info, older } = await twoSnapshots()
    const path = snapshotFilePath(directory, info.id, 'metadata')
    const payload = readFileSync(path).subarray(5)
    payload[0] = 4
    writeFileSync(path, encodeFrame(Buffer.from(`snapshot ${info.id}`), payload))
    const error = await verifyError(store, info.id)
    expect(error).toBeInstanceOf(FormatVersionError)
    expect(error).toMatchObject({ log: 'orders', found: 4, supported: 3 })
    expect(await store.latestUsable()).toStrictEqual({ info: older, unusable: [{ id: info.id, error }] })
  })

  test('reports FormatVersionError for a newer frame', async () => {
    const { store, directory, info } = await twoSnapshots()
    writeFileSync(snapshotFilePath(directory, info.id, 'metadata'), Buffer.from([2, 1, 2, 3, 4, 5, 6]))
    expect(await verifyError(store, info.id)).toBeInstanceOf(FormatVersionError)
  })
})

describe('data', () => {
  const bytes = 2 * chunkBytes + 100
  /** Offsets at the file, page and read-chunk boundaries. */
  const offsets = [
    0,
    1,
    4095,
    4096,
    chunkBytes - 1,
    chunkBytes,
    2 * chunkBytes - 1,
    2 * chunkBytes,
    bytes - 1,
  ]

  test.each(offsets)('reports a bit flip at offset %i as corrupt', async (at) => {
    const fixture = await twoSnapshots(bytes)
    const path = snapshotFilePath(fixture.directory, fixture.info.id, 'data')
    const data = readFileSync(path)
    data[at] = (data[at] ?? 0) ^ 1
    writeFileSync(path, data)
    await expectUnusable(fixture, 'corrupt')
  })

  test.each(offsets)('reports truncation to %i bytes as incomplete', async (length) => {
    const fixture = await twoSnapshots(bytes)
    truncateSync(snapshotFilePath(fixture.directory, fixture.info.id, 'data'), length)
    await expectListedUnusable(fixture, 'incomplete')
  })

  test.each([1, 4096])('reports %i extra bytes as corrupt', async (more) => {
    const fixture = await twoSnapshots()
    truncateSync(snapshotFilePath(fixture.directory, fixture.info.id, 'data'), 100 + more)
    await expectListedUnusable(fixture, 'corrupt')
  })

  test('reports a missing file as incomplete', async () => {
    const fixture = await twoSnapshots()
    rmSync(snapshotFilePath(fixture.directory, fixture.info.id, 'data'))
    await expectListedUnusable(fixture, 'incomplete')
  })

  test('reports a same-sized file from another snapshot as corrupt', async () => {
    const fixture = await twoSnapshots(5)
    const { directory, info, older } = fixture
    cpSync(snapshotFilePath(directory, older.id, 'data'), snapshotFilePath(directory, info.id, 'data'))
    await expectUnusable(fixture, 'corrupt')
  })

  test.each(['directory', 'pipe', 'link'])(
    'reports a %s in place of the file as corrupt, without blocking',
    async (fileType) => {
      if (fileType === 'pipe') needs('POSIX named pipes')
      if (fileType === 'link') needs('POSIX symbolic links')
      const fixture = await twoSnapshots()
      const path = snapshotFilePath(fixture.directory, fixture.info.id, 'data')
      renameSync(path, join(fixture.directory, 'elsewhere'))
      if (fileType === 'directory') mkdirSync(path)
      else if (fileType === 'pipe') execFileSync('mkfifo', [path])
      else symlinkSync('../elsewhere', path)
      await expectListedUnusable(fixture, 'corrupt')
    },
  )
})

describe('snapshot directory', () => {
  test('reports an empty directory as incomplete', async () => {
    const fixture = await twoSnapshots()
    for (const name of ['data', 'metadata'] as const)
      rmSync(snapshotFilePath(fixture.directory, fixture.info.id, name))
    await expectListedUnusable(fixture, 'incomplete')
  })

  test('ignores a stray file, and preserves it on remove()', async () => {
    const fixture = await twoSnapshots()
    const { store, directory, info } = fixture
    writeFileSync(join(directory, info.id, 'data.bak'), 'mine')
    expect(await store.verify(info.id)).toStrictEqual(info)
    await store.remove(info.id)
    expect(readFileSync(join(directory, `${info.id}.removed`, 'data.bak'), 'utf8')).toBe('mine')
    expect(store.unusable()).toStrictEqual([])
  })

  test('ignores a regular file named like a snapshot', async () => {
    const { store, directory, info, older } = await twoSnapshots()
    rmSync(join(directory, info.id), { recursive: true })
    writeFileSync(join(directory, info.id), 'a file')
    expect(store.list()).toStrictEqual([older])
    expect(store.unusable()).toStrictEqual([])
    expect(await verifyError(store, info.id)).toMatchObject({ kind: 'notFound' })
  })
})
