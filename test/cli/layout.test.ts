/** The tools accept one node layout, and never guess which log a store belongs to. */

import { mkdirSync, renameSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { Path } from '../../src/base/files/index.ts'
import { exitCodeForChecks, verifyStores } from '../../src/cli/check-stores.ts'
import { CliUsageError } from '../../src/cli/errors.ts'
import { LmdbEnvironment } from '../../src/storage/lmdb/index.ts'
import { openLmdbLogIn } from '../../src/storage/log/lmdb/index.ts'
import { needs } from '../support/needs.ts'
import { stoppedNode } from './nodes.ts'

/** Creates `node-1` in a new directory, moves one of its stores, and returns the directory. */
async function withMovedStore(store: string, to: string): Promise<Path> {
  const node = await stoppedNode()
  const root = dirname(node)
  mkdirSync(dirname(join(root, to)), { recursive: true })
  renameSync(join(node, store), join(root, to))
  return new Path(root)
}

async function expectRejected(root: Path, message: string): Promise<void> {
  const result = verifyStores(root)
  await expect(result).rejects.toThrow(CliUsageError)
  await expect(result).rejects.toThrow(message)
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

test('verify does not accept a state without a log, also next to a complete node', async () => {
  const root = await withMovedStore('state', 'node-2/state')
  expect(exitCodeForChecks(await verifyStores(root))).toBe(3)
})

test('accepts a store that is linked into place', async () => {
  needs('POSIX symbolic links')
  const root = await withMovedStore('state', 'a-volume/state')
  symlinkSync('../a-volume/state', root.join('node-1/state').absolute)
  const checks = await verifyStores(root)
  expect(checks.map(({ directory }) => directory)).toEqual(['node-1', 'node-1/snapshots', 'node-1/state'])
  expect(checks.flatMap(({ errors }) => errors)).toEqual([])
})
