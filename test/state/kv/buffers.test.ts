/** Every key and value that the store returns is a `Buffer` that belongs to the caller. */
import { describe, expect, test } from 'vitest'
import {
  type Command,
  decodeCommand,
  encodeCommand,
  type KeyValueStore,
} from '../../../src/state/kv/index.ts'
import { applyNext } from '../../support/apply-next.ts'
import { expectOwnMemory } from '../../support/owned-memory.ts'
import { backends, startStore } from './adapters.ts'

const [a, b, gone] = [Buffer.from('a'), Buffer.from('b'), Buffer.from('gone')]

function readFrom(source: KeyValueStore): (Buffer | undefined)[] {
  const pages = [false, true].map((reverse) => source.scan({ limit: 1, reverse }))
  return [
    source.get(a)?.value,
    ...pages.flatMap(({ items, next }) => [...items.flatMap(([key, { value }]) => [key, value]), next]),
  ]
}

describe.each(backends)('$name', (adapter) => {
  test.each(['before', 'after'])(
    'returns Buffers that the caller may overwrite, %s a flush',
    async (when) => {
      const store = await startStore(adapter, { collectPerApply: 0 })
      await applyNext(
        store,
        [
          { kind: 'put', key: a, value: Buffer.from('5') },
          { kind: 'put', key: b, value: Buffer.from('6') },
          { kind: 'put', key: gone, value: a, ttlMs: 1 },
        ],
        { time: 1 },
      )
      await applyNext(store, [], { time: 10 })
      if (when === 'after') await store.flush()
      const read = ['5', 'a', '5', 'b', 'b', '6', 'b']
      for (let round = 0; round < 2; round++) {
        const results = [
          ...readFrom(store),
          store.getMulti([b]).values[0]?.value,
          ...store.expiries.expired(9),
        ]
        // Overwrite each before reading the next, so that two results cannot share their bytes either.
        const texts = results.map((bytes) => {
          const text = bytes?.toString()
          bytes?.fill(0)
          return text
        })
        expect(texts).toEqual([...read, '6', 'gone'])
      }
      expect((await store.collectExpired(9)).map(String)).toEqual(['gone'])
    },
  )

  test('copies the arguments of applyBatch before the call returns', async () => {
    const store = await startStore(adapter)
    const through = { index: 1, term: 1, time: 0, revision: 1 }
    const command = { kind: 'put', key: Buffer.from('a'), value: Buffer.from('5') } as const
    const commands = [{ ...through, command }]
    const applying = store.applyBatch(commands, through)
    for (const bytes of [command.key, command.value]) bytes.fill(0)
    commands.length = 0
    through.index = 9
    await applying
    expect([store.get(a)?.value.toString(), store.applied().index]).toEqual(['5', 1])
  })

  test.each(['before', 'after'])('returns Buffers that own their memory, %s a flush', async (when) => {
    const store = await startStore(adapter, { collectPerApply: 0 })
    const events = store.watch(Buffer.alloc(0))
    await events.next()
    await applyNext(store, [
      { kind: 'put', key: a, value: Buffer.from('5') },
      { kind: 'put', key: b, value: Buffer.alloc(5000) },
      { kind: 'put', key: gone, value: a, ttlMs: 1 },
    ])
    await applyNext(store, [], { time: 10 })
    if (when === 'after') await store.flush()
    const { value: reset } = await store.watch(Buffer.alloc(0)).next()
    const watched = reset?.kind === 'reset' ? reset.entries.flatMap(({ key, value }) => [key, value]) : []
    for (let count = 0; count < 4; count++) {
      const { value: event } = await events.next()
      watched.push(...Object.values(event ?? {}).filter((field) => Buffer.isBuffer(field)))
    }
    expect(watched).toHaveLength(11)
    expectOwnMemory([
      ...readFrom(store),
      ...store.getMulti([a, a, b]).values.map((read) => read?.value),
      ...watched,
      ...store.expiries.expired(9),
      ...(await store.collectExpired(9)),
    ])
    expect(store.get(a)?.value.toString()).toBe('5')
  })
})

test('an encoded command owns its memory, and so does each field of a decoded one', () => {
  const cas: Command = { kind: 'cas', key: a, expected: b, value: gone }
  const encoded = encodeCommand(cas)
  const decoded = [encoded, new Uint8Array(encoded)].flatMap((bytes) => Object.values(decodeCommand(bytes)))
  const fields = decoded.filter((field) => field instanceof Uint8Array)
  expect(fields).toHaveLength(6)
  expectOwnMemory([encoded, encodeCommand(cas), ...fields])
})
