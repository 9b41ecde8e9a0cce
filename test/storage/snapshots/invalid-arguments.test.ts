import { buffer } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { InvalidArgumentError, ReadFailedError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { MemorySnapshotStore, SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { writeSnapshot } from './fixtures.ts'

type Call = (store: SnapshotStore, id: string) => unknown

const meta = { index: 1, term: 1 }
const data = Uint8Array.of(1)
const invalid = (value: unknown) => value as never
const open = (options: unknown) => () => SnapshotStore.view('/snapshots', invalid(options))

test.each<[string, Call]>([
  ['options', open(null)],
  ['filesystem', open({ filesystem: new SimulatedDisk() })],
  ['fileSystem', open({ fileSystem: {} })],
  ['name', open({ name: 1 })],
  ['observer', open({ observer: 'log' })],
  ['failpoints', open({ failpoints: 'snapshot.read=off' })],
  ['fileSystem', () => new MemorySnapshotStore(invalid({ fileSystem: new SimulatedDisk() }))],
  ['directory', () => SnapshotStore.view('')],
  ['log.id', (store) => store.attachLog(invalid({ name: 'log' }), invalid({}))],
  ['members', (store) => store.write(invalid({ ...meta, members: Uint8Array.of(1) }), data)],
  [
    'sha256',
    (store) => store.write(invalid({ ...meta, sha256: '0'.repeat(64) }), data, { sha256: '1'.repeat(64) }),
  ],
  ['control', (store) => store.write({ ...meta, control: invalid('a') }, data)],
  ['sha', (store) => store.write(meta, data, invalid({ sha: '0'.repeat(64) }))],
  ['sha256', (store) => store.write(meta, data, { sha256: 'abc' })],
  ['operation', (store) => store.write(meta, data, invalid({ operation: 'install' }))],
  ['signal', (store) => store.write(meta, data, { signal: invalid(new AbortController()) })],
  ['options', (store) => store.write(meta, data, invalid(null))],
  ['signal', (store, id) => store.open(id, { signal: invalid(new AbortController()) })],
  ['abort', (store, id) => store.verify(id, invalid({ abort: true }))],
  ['abort', () => new MemorySnapshotStore().latestUsable(invalid({ abort: true }))],
  ['id', (store) => store.open(invalid(undefined))],
  ['id', (store) => store.remove(invalid(store.list()[0]))],
  ['id', (store) => store.isKnownCorrupt(invalid(store.list()[0]))],
])('rejects an invalid %s, and changes nothing (%#)', async (argument, call) => {
  using store = new MemorySnapshotStore()
  const info = await writeSnapshot(store, {}, 'abc')
  const calling = (async () => call(store, info.id))()
  await expect(calling).rejects.toThrow(InvalidArgumentError)
  await expect(calling).rejects.toMatchObject({ argument })
  expect(store.usable()).toStrictEqual([info])
})

test.each<[string, Call]>([
  ['list', (store) => store.list()],
  ['open', (store, id) => buffer(store.open(id))],
  ['latestUsable', (store) => store.latestUsable()],
])('%s() throws ReadFailedError whichever system call is denied', async (_, call) => {
  const disk = new SimulatedDisk()
  using store = new MemorySnapshotStore({}, disk)
  const { id } = await writeSnapshot(store, {}, 'abc')
  let calls = 0
  disk.onCall = () => void calls++
  await call(store, id)
  expect(calls).toBeGreaterThan(0)
  for (let failing = 0; failing < calls; failing++) {
    let count = 0
    disk.onCall = () => (count++ === failing ? { kind: 'error', code: 'EACCES' } : undefined)
    await expect((async () => call(store, id))(), `call ${failing}`).rejects.toThrow(ReadFailedError)
    expect(store.isKnownCorrupt(id)).toBe(false)
  }
})
