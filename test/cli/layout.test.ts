/** The tools accept one node layout, and never guess which log a store belongs to. */
import { mkdirSync, renameSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { Path } from '../../src/base/files/index.ts'
import { createBackup, salvageStores } from '../../src/cli/backup/copy-stores.ts'
import { exitCodeForChecks, verifyStores } from '../../src/cli/check-stores.ts'
import { CliUsageError } from '../../src/cli/errors.ts'
import { LmdbEnvironment } from '../../src/storage/lmdb/index.ts'
import { openLmdbLogIn } from '../../src/storage/log/lmdb-log/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { stoppedNode } from './nodes.ts'

const newPath = (): Path => new Path(join(temporaryDirectory(), 'copy'))

/** Creates `node-1` in a new directory, moves one of its stores, and returns the directory. */
async function withMovedStore(store: string, to: string): Promise<Path> {
  const node = await stoppedNode()
  const root = dirname(node)
  mkdirSync(dirname(join(root, to)), { recursive: true })
  renameSync(join(node, store), join(root, to))
  return new Path(root)
}

async function expectRejected(root: Path, message: string): Promise<void> {
  const target = newPath()
  for (const tool of [
    () => verifyStores(root),
    () => createBackup(root, target),
    () => salvageStores(root, target),
  ]) {
    const result = tool()
    await expect(result).rejects.toThrow(CliUsageError)
    await expect(result).rejects.toThrow(message)
  }
  expect(target.parent.names()).toEqual([])
}

test.each([
  ['state', 'node-1/data'],
  ['state', 'state'],
  ['snapshots', 'snapshots'],
  ['snapshots', 'node-1/state/old'],
])('rejects a node whose %s directory is at %s', async (store, to) => {
  const root = await withMovedStore(store, to)
  await expectRejected(root, `${root.join(to)} is not part of a node`)
})

test('rejects snapshots next to several LMDB logs', async () => {
  const root = await withMovedStore('snapshots', 'shared/snapshots')
  using environment = LmdbEnvironment.open(root.join('shared').absolute, { create: true })
  for (const name of ['a', 'b']) openLmdbLogIn(environment, name, { create: true })
  await expectRejected(root, 'any of 2 logs')
})

test('backup and verify do not accept a state without a log, also next to a complete node', async () => {
  const root = await withMovedStore('state', 'node-2/state')
  await expect(createBackup(root, newPath())).rejects.toThrow(`No log found in ${root.join('node-2')}`)
  expect(exitCodeForChecks(await verifyStores(root))).toBe(3)
})

test('accepts a store that is linked into place', async () => {
  const [root, backup] = [await withMovedStore('state', 'a-volume/state'), newPath()]
  symlinkSync('../a-volume/state', root.join('node-1/state').absolute)
  await createBackup(root, backup)
  const checks = await verifyStores(backup)
  expect(checks.map(({ directory }) => directory)).toEqual(['node-1', 'node-1/snapshots', 'node-1/state'])
  expect(checks.flatMap(({ errors }) => errors)).toEqual([])
})
