/** Tests listing, retention, removal, argument validation and closing. */

import { createHash } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { InvalidArgumentError, SnapshotError, WriteFailedError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { MemorySnapshotStore, SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { maxMembershipBytes } from '../../../src/storage/snapshots/snapshot-info.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { errorOf } from '../../support/thrown-by.ts'
import { createFixture, openStore, readAll, snapshotFilePath, writeSnapshot } from './fixtures.ts'

const ids = (store: SnapshotStore): string[] => store.list().map(({ id }) => id)

describe('a new store', () => {
  test('has no snapshots', async () => {
    const store = openStore()
    expect(store.list()).toStrictEqual([])
    expect(store.unusable()).toStrictEqual([])
    expect(await store.latestUsable()).toStrictEqual({ info: undefined, unusable: [] })
  })

  test('creates its directory and missing parents', async () => {
    const directory = join(temporaryDirectory(), 'node', 'snapshots')
    await writeSnapshot(openStore({ directory }))
    expect(readdirSync(directory)).toHaveLength(1)
  })

  test('rejects a path that is a file', () => {
    const directory = join(temporaryDirectory(), 'file')
    writeFileSync(directory, '')
    expect(errorOf(() => SnapshotStore.open(directory))).toBeInstanceOf(InvalidArgumentError)
  })
})

test('view() omits a snapshot that the owner removes concurrently', async () => {
  const disk = new SimulatedDisk()
  const owner = new MemorySnapshotStore({}, disk)
  const { id } = await writeSnapshot(owner)
  disk.onCall = ({ path }) => {
    if (!path.includes(id)) return
    disk.onCall = undefined
    disk.renameSync(`/snapshots/${id}`, `/snapshots/${id}.removed`)
  }
  expect(SnapshotStore.view('/snapshots', { fileSystem: disk }).list()).toEqual([])
})

describe('a finished snapshot', () => {
  test('is listed with its metadata, size and SHA-256', async () => {
    const store = openStore()
    const membership = Uint8Array.of(1, 2, 3)
    const before = Date.now()
    const info = await writeSnapshot(store, { index: 7, term: 3, membership }, 'hello')
    const sha256 = createHash('sha256').update('hello').digest('hex')
    const { id, createdAt } = info
    expect(info).toStrictEqual({ id, index: 7, term: 3, membership, bytes: 5, sha256, createdAt })
    expect(createdAt).toBeGreaterThanOrEqual(before)
    expect(store.list()).toStrictEqual([info])
  })

  test('is the same after reopening', async () => {
    const { store, directory } = createFixture()
    const info = await writeSnapshot(store, { index: 7, term: 3, membership: new Uint8Array(0) }, 'hello')
    store.close()
    const reopened = openStore({ directory })
    expect(reopened.list()).toStrictEqual([info])
    expect(await readAll(reopened, info.id)).toStrictEqual(Buffer.from('hello'))
    expect(await reopened.latestUsable()).toStrictEqual({ info, unusable: [] })
  })

  test('distinguishes an absent membership from an empty one', async () => {
    const store = openStore()
    await writeSnapshot(store, { index: 1 })
    await writeSnapshot(store, { index: 2, membership: new Uint8Array(0) })
    expect(store.list().map(({ membership }) => membership)).toStrictEqual([new Uint8Array(0), undefined])
  })

  test('keeps its membership if the caller reuses the buffer', async () => {
    const store = openStore()
    const membership = Uint8Array.of(1, 2, 3)
    const writer = store.createWriter({ index: 1, term: 1, membership })
    membership.fill(9)
    expect((await writer.finish()).membership).toStrictEqual(Uint8Array.of(1, 2, 3))
    expect(store.list()[0]?.membership).toStrictEqual(Uint8Array.of(1, 2, 3))
  })

  test('may be empty, with index 0 and term 0', async () => {
    const store = openStore()
    const { id } = await writeSnapshot(store, { index: 0, term: 0 }, '')
    expect(await readAll(store, id)).toStrictEqual(Buffer.alloc(0))
  })

  test('may have the maximum index and term', async () => {
    const store = openStore()
    const greatest = { index: Number.MAX_SAFE_INTEGER, term: Number.MAX_SAFE_INTEGER }
    await writeSnapshot(store, greatest)
    expect(store.list()[0]).toMatchObject(greatest)
  })
})

describe('list()', () => {
  test('is ordered by index, then term, then creation, newest first', async () => {
    const store = openStore()
    const expected: string[] = []
    for (const [index, term] of [
      [1, 9],
      [2, 1],
      [10, 1],
      [10, 2],
      [10, 2],
      [200, 1],
    ] as const) {
      expected.unshift((await writeSnapshot(store, { index, term })).id)
    }
    expect(ids(store)).toStrictEqual(expected)
    expect([...expected].sort().reverse()).toStrictEqual(expected)
  })

  test('orders by index regardless of write order', async () => {
    const store = openStore()
    for (const index of [100, 90, 80]) await writeSnapshot(store, { index })
    expect(store.list().map(({ index }) => index)).toStrictEqual([100, 90, 80])
  })

  test('lists snapshots with the same index and term, latest first', async () => {
    const store = openStore()
    const first = await writeSnapshot(store, {}, 'first')
    const second = await writeSnapshot(store, {}, 'second')
    expect(ids(store)).toStrictEqual([second.id, first.id])
    expect(await readAll(store, first.id)).toStrictEqual(Buffer.from('first'))
    expect(await readAll(store, second.id)).toStrictEqual(Buffer.from('second'))
  })

  test('preserves creation order after the clock moves backward', async () => {
    const { store, directory } = createFixture()
    const { id } = await writeSnapshot(store)
    const [index = '', term = '', , suffix = ''] = id.split('-')
    const future = [index, term, String(Date.now() + 1e9).padStart(16, '0'), suffix].join('-')
    mkdirSync(join(directory, future))
    const later = await writeSnapshot(openStore({ directory }))
    expect(readdirSync(directory).sort().at(-1)).toBe(later.id)
  })

  test('omits unfinished snapshots and unrelated files', async () => {
    needs('POSIX symbolic links')
    const { store, directory, names } = createFixture()
    mkdirSync(join(directory, 'lost+found'))
    writeFileSync(join(directory, 'README'), '')
    const { id } = await writeSnapshot(store)
    symlinkSync(id, join(directory, id.replace(/^0/, '1')))
    store.createWriter({ index: 9, term: 9 })
    expect(ids(store)).toStrictEqual([id])
    expect(names()).toHaveLength(5)
  })

  test('is empty after the directory is deleted, and create() fails', async () => {
    const { store, directory } = createFixture()
    rmSync(directory, { recursive: true })
    expect(store.list()).toStrictEqual([])
    await expect(async () => await writeSnapshot(store)).rejects.toMatchObject({ reason: 'missing' })
  })
})

describe('open()', () => {
  test('cleans up interrupted writes and removals', async () => {
    needs('POSIX rules for deleting and renaming open files')
    const { store, directory, names } = createFixture()
    const { id } = await writeSnapshot(store)
    const writer = store.createWriter({ index: 2, term: 1 })
    writer.write('half of it')
    mkdirSync(join(directory, `${id.replace(/.$/, '0')}.removed`))
    openStore({ directory })
    expect(names()).toStrictEqual([id])
  })

  test('preserves unrelated files, even inside a staging directory', async () => {
    const { store, directory, names } = createFixture()
    const { id } = await writeSnapshot(store)
    mkdirSync(join(directory, `${id}.staging`))
    writeFileSync(join(directory, `${id}.staging`, 'notes'), 'mine')
    writeFileSync(join(directory, `${id}.staging`, 'data'), 'ours')
    mkdirSync(join(directory, 'other.staging'))
    writeFileSync(join(directory, `${id}.removed`), 'a file')
    const before = names()
    openStore({ directory })
    expect(names()).toStrictEqual(before)
    expect(readdirSync(join(directory, `${id}.staging`))).toStrictEqual(['notes'])
    expect(readFileSync(join(directory, `${id}.removed`), 'utf8')).toBe('a file')
  })

  test('is idempotent', async () => {
    const { store, directory } = createFixture()
    await writeSnapshot(store)
    const list = openStore({ directory }).list()
    expect(openStore({ directory }).list()).toStrictEqual(list)
    expect(list).toHaveLength(1)
  })
})

describe('retain()', () => {
  test('counts a snapshot that passes verification after a transient read error', async () => {
    const { store, failpoints } = createFixture()
    await writeSnapshot(store)
    const newer = await writeSnapshot(store)
    failpoints.arm('snapshot.read', '1*return(EIO)')
    await expect(store.verify(newer.id)).rejects.toMatchObject({ kind: 'corrupt' })
    await store.verify(newer.id)
    expect(await store.retain(1)).toBe(1)
    expect(ids(store)).toStrictEqual([newer.id])
  })

  test('deletes all but the newest snapshots and returns the number removed', async () => {
    const { store, names } = createFixture()
    for (const index of [3, 1, 4, 2]) await writeSnapshot(store, { index })
    expect(await store.retain(2)).toBe(2)
    expect(store.list().map(({ index }) => index)).toStrictEqual([4, 3])
    expect(names()).toHaveLength(2)
    expect(await store.retain(2)).toBe(0)
  })

  test('does not count corrupt snapshots, and removes them once enough newer ones exist', async () => {
    const { store, directory } = createFixture()
    const good = await writeSnapshot(store, { index: 1 })
    const corrupt = await writeSnapshot(store, { index: 2 })
    const short = await writeSnapshot(store, { index: 3 })
    writeFileSync(snapshotFilePath(directory, corrupt.id, 'data'), 'SOME DATA')
    writeFileSync(snapshotFilePath(directory, short.id, 'metadata'), '')
    expect((await store.latestUsable()).info).toStrictEqual(good)
    expect(await store.retain(1)).toBe(0)
    const newest = await writeSnapshot(store, { index: 4 })
    expect(await store.retain(1)).toBe(3)
    expect(ids(store)).toStrictEqual([newest.id])
  })

  test('does not touch a snapshot that is being written', async () => {
    const store = openStore()
    const writer = store.createWriter({ index: 1, term: 1 })
    await writeSnapshot(store, { index: 2 })
    await store.retain(1)
    await writer.finish()
    expect(store.list()).toHaveLength(2)
  })

  test.each([0, -1, 1.5, Number.NaN])('rejects a count of %d', async (count) => {
    await expect(openStore().retain(count)).rejects.toBeInstanceOf(InvalidArgumentError)
  })
})

describe('remove()', () => {
  test('removes only the given snapshot', async () => {
    const { store, names } = createFixture()
    const { id } = await writeSnapshot(store, {}, 'twelve bytes')
    const other = await writeSnapshot(store)
    await store.remove(id)
    expect(names()).toStrictEqual([other.id])
  })

  test('removes an unusable snapshot', async () => {
    const { store, directory, names } = createFixture()
    const { id } = await writeSnapshot(store)
    rmSync(snapshotFilePath(directory, id, 'metadata'))
    await store.remove(id)
    expect(names()).toStrictEqual([])
  })

  test('leaves the snapshot intact on failure', async () => {
    const { store, failpoints, observer } = createFixture()
    const { id } = await writeSnapshot(store)
    failpoints.arm('snapshot.remove', '1*return(EIO)')
    const error = await store.remove(id).catch((caught: unknown) => caught)
    expect(error).toBeInstanceOf(WriteFailedError)
    expect(error).toMatchObject({ reason: 'io', inDoubt: false, log: 'orders' })
    expect(observer.failed).toMatchObject([{ operation: 'snapshot', reason: 'io', error }])
    expect(await readAll(store, id)).toStrictEqual(Buffer.from('some data'))
    await store.remove(id)
    expect(store.list()).toStrictEqual([])
  })
})

describe('an unknown snapshot ID', () => {
  const unknownIds = ['', '.', '..', '../x', 'x', '0'.repeat(59), `${'0000000000000001-'.repeat(3)}00000000`]

  test.each(unknownIds)('%j is not found by open(), verify() and remove()', async (id) => {
    const store = openStore()
    const notFound = { name: 'SnapshotError', kind: 'notFound', snapshot: id }
    expect(errorOf(() => store.open(id))).toMatchObject(notFound)
    for (const later of [store.verify(id), store.remove(id)])
      await expect(later).rejects.toMatchObject(notFound)
  })

  test('cannot escape the store directory by path traversal', async () => {
    const { store, directory } = createFixture()
    const { id } = await writeSnapshot(store)
    const inner = openStore({ directory: join(directory, 'inner') })
    await expect(inner.remove(`../../${id}`)).rejects.toMatchObject({ kind: 'notFound' })
    expect(ids(store)).toStrictEqual([id])
  })
})

describe('create()', () => {
  const good = { index: 1, term: 1 }
  test.each([
    ['index', { ...good, index: -1 }],
    ['index', { ...good, index: 2 ** 53 }],
    ['term', { ...good, term: 0.5 }],
    ['membership', { ...good, membership: 'a' as unknown as Uint8Array }],
    ['membership', { ...good, membership: new Uint8Array(maxMembershipBytes + 1) }],
    ['meta', undefined as unknown as typeof good],
  ])('rejects an invalid %s', (argument, meta) => {
    const { store, names } = createFixture()
    const error = errorOf(() => store.createWriter(meta))
    expect(error).toBeInstanceOf(InvalidArgumentError)
    expect(error).toMatchObject({ argument })
    expect(names()).toStrictEqual([])
  })

  test('accepts a membership of the maximum size', async () => {
    const store = openStore()
    const membership = new Uint8Array(maxMembershipBytes).fill(7)
    await writeSnapshot(store, { membership })
    expect(compareBytes(store.list()[0]?.membership ?? Buffer.alloc(0), membership)).toBe(0)
  })
})

describe('a closed store', () => {
  test('rejects every operation except close()', async () => {
    const store = openStore()
    const { id } = await writeSnapshot(store)
    store.close()
    store.close()
    const calls = [
      () => store.createWriter({ index: 1, term: 1 }),
      () => store.list(),
      () => store.unusable(),
      () => store.open(id),
    ]
    for (const call of calls) {
      const error = errorOf(call)
      expect(error).toBeInstanceOf(SnapshotError)
      expect(error).toMatchObject({ kind: 'closed' })
    }
    for (const later of [store.verify(id), store.latestUsable(), store.retain(1), store.remove(id)])
      await expect(later).rejects.toMatchObject({ kind: 'closed' })
  })

  test('aborts open writers before close() returns', async () => {
    needs('POSIX rules for deleting and renaming open files')
    const { store, names } = createFixture()
    const writer = store.createWriter({ index: 1, term: 1 })
    writer.write('half of it')
    const ended = store.createWriter({ index: 2, term: 1 })
    const finishing = ended.finish()
    store.close()
    expect(names()).toStrictEqual([])
    await expect(finishing).rejects.toMatchObject({ kind: 'closed' })
    await expect(writer.finish()).rejects.toMatchObject({ kind: 'closed' })
    expect(names()).toStrictEqual([])
  })

  test('fails open readers', async () => {
    const store = openStore()
    const { id } = await writeSnapshot(store, {}, Buffer.alloc(3_000_000))
    const reading = (async () => {
      for await (const _chunk of store.open(id)) store.close()
    })()
    await expect(reading).rejects.toMatchObject({ kind: 'closed' })
  })

  test('does not emit an unhandled error on an unused reader', async () => {
    const store = openStore()
    const { id } = await writeSnapshot(store)
    const reader = store.open(id)
    const closed = new Promise((resolve) => reader.once('close', resolve))
    store.close()
    await closed
    expect(reader.destroyed).toBe(true)
  })

  test('results from leaving a `using` block', () => {
    const directory = temporaryDirectory()
    let kept: SnapshotStore | undefined
    {
      using store = SnapshotStore.open(directory)
      kept = store
    }
    expect(errorOf(() => kept?.list())).toMatchObject({ kind: 'closed' })
  })
})

test.each([
  ['rename', 'stays listed', 1],
  ['unlink', 'is gone', 0],
])('a snapshot whose %s is always refused %s, and hinders no other removal', async (refused, _, count) => {
  const disk = new SimulatedDisk()
  using store = SnapshotStore.open('/snapshots', { fileSystem: disk })
  const stuck = await store.write({ index: 1, term: 1 }, Buffer.from('a'))
  const other = await store.write({ index: 2, term: 1 }, Buffer.from('b'))
  disk.onCall = ({ syscall, path }) =>
    syscall === refused && path.includes(stuck.id) ? { kind: 'error', code: 'EPERM' } : undefined
  await expect(store.remove(stuck.id)).rejects.toThrow('EPERM')
  await store.remove(other.id)
  expect(store.list()).toHaveLength(count)
})
