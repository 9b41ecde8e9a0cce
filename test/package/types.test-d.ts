/** What the public types promise. Only the compiler runs these tests: `npm run check` includes them. */
import { expectTypeOf, test } from 'vitest'
import type { FailpointRegistry } from '../../src/api/failpoints.ts'
import type { Codec, LogStore, openLogView, SharedJournal } from '../../src/api/holdfast.ts'
import { RaftStorage, type SnapshotStore } from '../../src/api/raft.ts'

declare const codec: Codec<string>
declare const journal: SharedJournal
declare const stores: { log: LogStore; snapshots: SnapshotStore }

test('Raft storage takes the type of its codec', () => {
  const generic = <T>(codec: Codec<T>) => RaftStorage.open('node', { codec })
  expectTypeOf([
    generic(codec),
    RaftStorage.open('node', { codec, allowMissingSegments: true }),
    RaftStorage.openShared(journal, 'a', { codec }),
    new RaftStorage(stores, { codec }),
  ]).toEqualTypeOf<RaftStorage<string>[]>()
})

test('without a codec, Raft storage holds only bytes', () => {
  expectTypeOf([
    RaftStorage.open('node', { create: true }),
    RaftStorage.open<Uint8Array>('node', { create: true }),
    RaftStorage.openShared(journal, 'a', { create: true }),
    new RaftStorage(stores),
  ]).toEqualTypeOf<RaftStorage<Uint8Array>[]>()
  // @ts-expect-error The codec is missing.
  RaftStorage.open<string>('node', { create: true })
  // @ts-expect-error The codec is missing.
  RaftStorage.openShared<string>(journal, 'a', { create: true })
  // @ts-expect-error The codec is missing.
  new RaftStorage<string>(stores)
})

test('only a noop may omit its data', () => {
  const { log } = RaftStorage.open('node')
  log.appendSync([{ index: 1, term: 1, kind: 'noop' }])
  // @ts-expect-error The data is missing.
  log.appendSync([{ index: 1, term: 1, kind: 'command' }])
})

test('a view has no write methods', () => {
  expectTypeOf<ReturnType<typeof openLogView>>().not.toHaveProperty('writeSync')
})

declare const failpoints: FailpointRegistry

test('the callback of a failpoint is synchronous', () => {
  failpoints.arm('a', () => ({ value: 'EIO' }))
  // @ts-expect-error It returns a promise.
  failpoints.arm('a', async () => ({ value: 'EIO' }))
})
