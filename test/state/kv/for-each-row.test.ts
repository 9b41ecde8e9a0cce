/** Tests zero-copy row iteration on each backend. */
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { compareBytes } from '../../../src/base/codec/index.ts'
import type { PinnedState } from '../../../src/state/kv/backend.ts'
import { initialAppliedState, type Row } from '../../../src/state/kv/commands/values.ts'
import { MemoryState } from '../../../src/state/kv/file-state/memory-state.ts'
import { LmdbStateDisk } from '../../../src/state/kv/lmdb-state/lmdb-state-disk.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** Rows with values from empty to larger than LMDB's reusable read buffer. */
const rows = [0, 1, 100, 5_000, 100_000].map((valueBytes, index): Row => {
  const key = Buffer.from(`key ${index}`)
  return {
    key,
    value: Buffer.alloc(valueBytes, index),
    createRevision: 1,
    modRevision: index + 2 ** 40,
    expireAt: index % 2 === 0 ? undefined : index,
  }
})

async function onLmdb(): Promise<PinnedState> {
  const directory = join(temporaryDirectory(), 'state')
  const backend = new LmdbStateDisk({
    name: 'state',
    directory,
    failpoints: undefined,
    allowUnlocked: false,
    report: () => expect.unreachable(),
  })
  onTestFinished(() => backend.close())
  backend.recover({ create: true, storeId: '' })
  const builder = backend.build()
  await builder.add(rows)
  builder.finish(initialAppliedState)
  builder.publish()
  const pin = backend.pin()
  onTestFinished(() => pin.release())
  return pin
}

function inMemory(): Promise<PinnedState> {
  const state = new MemoryState()
  for (const row of rows) state.put(row)
  return Promise.resolve(state.pin())
}

function formatRow(row: Row): string {
  const [key, value] = [row.key, row.value].map((bytes) => Buffer.from(bytes).toString('base64'))
  return JSON.stringify({ ...row, key, value })
}

test.each([
  ['on LMDB', onLmdb],
  ['in memory', inMemory],
])('forEachRow() %s visits the rows from any start key', async (_where, open) => {
  const state = await open()
  for (const from of [undefined, ...rows.map(({ key }) => key), Buffer.from('key 1.5'), Buffer.from('z')]) {
    const visited: string[] = []
    const stopKey = state.forEachRow(from, (row) => visited.push(formatRow(row)) > 0)
    expect(stopKey).toBeUndefined()
    const expected = rows.filter(({ key }) => from === undefined || compareBytes(key, from) >= 0)
    expect(visited).toStrictEqual(expected.map(formatRow))
  }
})

test.each([
  ['on LMDB', onLmdb],
  ['in memory', inMemory],
])('forEachRow() %s returns the key at which it stopped and resumes from that key', async (_where, open) => {
  const state = await open()
  const found: string[] = []
  const stopKeys: (string | undefined)[] = []
  let from: Uint8Array | undefined
  do {
    let isFirst = true
    from = state.forEachRow(from, ({ key }) => {
      if (!isFirst) return false
      isFirst = false
      found.push(Buffer.from(key).toString())
      return true
    })
    stopKeys.push(from && Buffer.from(from).toString())
  } while (from !== undefined)
  expect(found).toStrictEqual(['key 0', 'key 1', 'key 2', 'key 3', 'key 4'])
  expect(stopKeys).toStrictEqual(['key 1', 'key 2', 'key 3', 'key 4', undefined])
})
