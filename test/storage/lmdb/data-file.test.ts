/** Holdfast resizes and copies a file that LMDB owns, and must not depend on what it expects LMDB to do. */
import { globSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { CorruptionError, type LogOp, openLog } from '../../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../../src/api/kv.ts'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn, removeLmdbLog } from '../../../src/api/lmdb.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { Path } from '../../../src/base/files/index.ts'
import { verifyStores } from '../../../src/cli/check-stores.ts'
import { readItems } from '../../../src/cli/dump.ts'
import { readMetaPages } from '../../../src/storage/lmdb/data-file.ts'
import { LmdbView } from '../../../src/storage/lmdb/index.ts'
import { openNamed, openRoot } from '../../../src/storage/lmdb/native.ts'
import { Preallocator } from '../../../src/storage/lmdb/preallocator.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { pageSizeOf } from './page-size.ts'

const create = { create: true }
const append = (bytes: number): LogOp[] => [{ kind: 'append', entries: [new Uint8Array(bytes).fill(1)] }]

test('preallocation keeps the pages with which LMDB has extended the file', () => {
  const directory = fastDirectory()
  const [root, file] = [openRoot(directory), join(directory, 'data.mdb')]
  const preallocator = new Preallocator(file, root)
  preallocator.allocate(0)
  root.putSync(Buffer.from('key'), Buffer.alloc(3_000_000, 1))
  const written = readFileSync(file)
  preallocator.allocate(0)
  preallocator.close()
  void root.close()
  expect(statSync(file).size).toBeGreaterThan(written.length)
  expect(compareBytes(readFileSync(file).subarray(0, written.length), written)).toBe(0)
})

test('a file may end before its last page if only free pages are missing, but not a used one', () => {
  const directory = fastDirectory()
  const file = join(directory, 'data.mdb')
  {
    using log = openLmdbLog(directory, create)
    // A tree with branch pages and large values.
    for (let count = 0; count < 10; count++) log.writeSync([...append(1500), ...append(20_000)])
  }
  // Like a transaction that outgrows its estimate, and frees its last pages again.
  const root = openRoot(directory)
  const database = openNamed(root, 'other', true)
  const [kept, freed] = [Buffer.from('kept'), Buffer.from('freed')]
  root.transactionSync(() => {
    database?.putSync(kept, Buffer.alloc(3_000_000, 1))
    database?.putSync(freed, Buffer.alloc(3_000_000, 1))
    database?.removeSync(freed)
  })
  void root.close()
  const { pageCount, pageSize } = readMetaPages(new Path(file))
  const { size } = statSync(file)
  expect(size).toBeLessThan(pageCount * pageSize)
  LmdbView.open(directory).close()
  {
    using log = openLmdbLog(directory)
    expect(log.read(0, 20)).toHaveLength(20)
  }
  truncateSync(file, size - 1_000_000)
  expect(() => openLmdbLog(directory)).toThrow(CorruptionError)
})

test('refuses a last page far beyond the end of the file, instead of filling the disk up to it', () => {
  const directory = fastDirectory()
  const file = join(directory, 'data.mdb')
  {
    using log = openLmdbLog(directory, create)
    log.writeSync(append(10))
  }
  const bytes = readFileSync(file)
  // One bit in the number of the last page, in both meta pages.
  for (const page of [0, pageSizeOf(bytes)]) bytes[page + 146] = 0x80
  writeFileSync(file, bytes)
  expect(() => LmdbEnvironment.open(directory).close()).toThrow(CorruptionError)
})

test.each([
  ['the root database', '~catalog\0'],
  ['the catalog', 'group-7\x01'],
])('refuses a wrong size of a node in %s, before a commit can spread the damage', (_, key) => {
  const directory = fastDirectory()
  const file = join(directory, 'data.mdb')
  {
    using environment = LmdbEnvironment.open(directory, create)
    // Both trees have several pages.
    for (let group = 0; group < 200; group++) openLmdbLogIn(environment, `group-${group}`, create).close()
  }
  const bytes = readFileSync(file)
  // The size of the value grows by 64 KiB, in every copy of the page.
  for (let at = bytes.indexOf(key); at >= 0; at = bytes.indexOf(key, at + 1)) bytes[at - 6] = 1
  writeFileSync(file, bytes)
  expect(() => LmdbEnvironment.open(directory, create).close()).toThrow(
    /page \d+ of the data file is damaged/,
  )
  expect(compareBytes(readFileSync(file), bytes)).toBe(0)
})

/** Wipes the page of the free list, which no read needs. */
function wipeFreeList(file: string): void {
  const { roots, pageSize } = readMetaPages(new Path(file))
  writeFileSync(file, readFileSync(file).fill(0, roots[0] * pageSize, (roots[0] + 1) * pageSize))
}

test('verify reports a malformed shared page, and dump still prints the entries', async () => {
  const directory = fastDirectory()
  {
    using log = openLmdbLog(directory, create)
    log.writeSync(append(10))
  }
  wipeFreeList(join(directory, 'data.mdb'))
  expect(() => openLmdbLog(directory)).toThrow(CorruptionError)
  const damage = expect.any(CorruptionError)
  expect(await verifyStores(new Path(directory))).toMatchObject([{ items: 1, errors: [damage] }])
  expect(await Array.fromAsync(readItems(new Path(directory)))).toMatchObject([{ index: 0 }, damage])
})

test('verify reports a malformed shared page of an environment without a log', async () => {
  const directory = fastDirectory()
  {
    using environment = LmdbEnvironment.open(directory, create)
    environment.openDatabase('application', create)
  }
  wipeFreeList(join(directory, 'data.mdb'))
  expect(await verifyStores(new Path(directory))).toMatchObject([{ errors: [expect.any(CorruptionError)] }])
})

test('verify reports a malformed shared page of a key-value store', async () => {
  const directory = fastDirectory()
  {
    await using state = new LmdbStateMachine(directory, create)
    await state.start()
  }
  const [file = ''] = globSync('*/data.mdb', { cwd: directory })
  wipeFreeList(join(directory, file))
  expect(await verifyStores(new Path(directory))).toMatchObject([
    { errors: [{ message: expect.stringMatching(/page \d+ .* damaged/) }] },
  ])
})

test('does not size its reserve by a count in the pages of LMDB, which has no checksum', () => {
  const directory = fastDirectory()
  const file = join(directory, 'data.mdb')
  openLmdbLog(directory, create).close()
  const [bytes, name] = [readFileSync(file), '~catalog\0']
  // The number of keys in the catalog. A higher bit would fill any disk.
  for (let at = bytes.indexOf(name); at >= 0; at = bytes.indexOf(name, at + 1))
    bytes[at + name.length + 33] = 0x10
  writeFileSync(file, bytes)
  using log = openLmdbLog(directory)
  log.writeSync(append(10))
  expect(log.stats().sizeBytes).toBeLessThan(4 * 2 ** 20)
})

test('opens after the meta page write of its first commit has failed', () => {
  const directory = fastDirectory()
  const [root, file] = [openRoot(directory), join(directory, 'data.mdb')]
  root.putSync(Buffer.from('key'), Buffer.from('value'))
  void root.close()
  // LMDB then writes back the last page and the transaction ID, and leaves the new roots.
  const bytes = readFileSync(file)
  bytes.copy(bytes, pageSizeOf(bytes) + 144, 144, 160)
  writeFileSync(file, bytes)
  using log = openLmdbLog(directory, create)
  expect(log.nextIndex).toBe(0)
})

test('no page is reused while a tool has pinned the file, even if the next transaction creates a log', () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  using log = openLmdbLogIn(environment, 'log', create)
  log.writeSync(append(1))
  new Path(join(environment.directory, 'data.mdb')).withFile('read', (file) => {
    expect(file.tryLock('shared')).toBe(true)
    openLmdbLogIn(environment, 'new', create).close()
    const { usedBytes } = environment.stats()
    for (let count = 0; count < 100; count++) log.writeSync(append(1))
    expect(environment.stats().usedBytes - usedBytes).toBeGreaterThan(100 * 4096)
  })
})

test('many small writes of the application grow the file by little more than their size', () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  const database = environment.openDatabase('application', create)
  environment.transact(() => {
    for (let key = 0; key < 20_000; key++) database?.put(Buffer.from(`${key}`), new Uint8Array(8))
  })
  expect(environment.stats().sizeBytes).toBeLessThan(10_000_000)
})

test('verify accepts a log that is removed while it opens the other stores', async () => {
  const root = fastDirectory()
  await using state = new FileStateMachine(join(root, 'node/state'), create)
  await state.start()
  openLog(join(root, 'node'), create).close()
  using environment = LmdbEnvironment.open(join(root, 'groups'), create)
  openLmdbLogIn(environment, 'retired', create).close()
  const checks = verifyStores(new Path(root))
  removeLmdbLog(environment, 'retired')
  expect((await checks).map(({ log, errors }) => [log, errors])).toContainEqual(['retired', []])
})
