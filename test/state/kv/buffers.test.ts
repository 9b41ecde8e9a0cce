/** Every key and value that the store returns is a `Buffer` that belongs to the caller. */
import { describe, expect, test } from 'vitest'
import type { KeyValueStore } from '../../../src/state/kv/index.ts'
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
      await store.execute(
        [
          { kind: 'put', key: a, value: Buffer.from('5') },
          { kind: 'put', key: b, value: Buffer.from('6') },
          { kind: 'put', key: gone, value: a, ttlMs: 1 },
        ],
        { time: 1 },
      )
      await store.execute([], { time: 10 })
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
})
