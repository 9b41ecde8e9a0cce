/** Enumerates the ways in which calls that open, close and abort a store can overlap. */
import { describe, expect, test } from 'vitest'
import { ClosedError, LogLockedError } from '../../../src/base/index.ts'
import type { KeyValueStore } from '../../../src/state/kv/index.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { backends } from './adapters.ts'

const owner = { storeId: 'node' }
const calls = {
  open: (store: KeyValueStore) => store.disk.open(owner),
  close: (store: KeyValueStore) => store.close(),
  abort: async (store: KeyValueStore) => store.abort(),
}
const names = ['open', 'close', 'abort'] as const
const sequences = names.flatMap((first) =>
  names.flatMap((second) => names.map((third) => [first, second, third] as const)),
)

describe.each(backends)('$name', (adapter) => {
  test.for(names)('%s at each step of a discard', async (name) => {
    for (let microtasks = 0; microtasks < 10; microtasks++) {
      const directory = fastDirectory()
      const store = adapter.create(directory)
      const discarded = Promise.resolve(store.disk.discard?.()).catch((error) =>
        expect(error).toBeInstanceOf(LogLockedError),
      )
      for (let step = 0; step < microtasks; step++) await Promise.resolve()
      await Promise.all([discarded, calls[name](store)])
      expect(store.state).toBe(name === 'open' ? 'running' : 'closed')
      await store.close()
      await using next = adapter.create(directory)
      await next.disk.open(owner)
    }
  })

  describe.each(['new', 'written', 'closed'])('a %s store', (start) => {
    test.for(sequences)('%s, %s and %s in one turn', async (sequence) => {
      const directory = fastDirectory()
      const store = adapter.create(directory)
      if (start !== 'new') {
        await store.disk.open(owner)
        await store.applyBatch([], { index: 1, term: 1, time: 0, revision: 0 })
      }
      if (start === 'closed') await store.close()

      const outcomes = await Promise.allSettled(sequence.map((name) => calls[name](store)))
      for (const outcome of outcomes)
        if (outcome.status === 'rejected') expect(outcome.reason).toBeInstanceOf(ClosedError)
      if (sequence.at(-1) !== 'open') expect(store.state).toBe('closed')

      await store.close()
      // This fails if a backend has kept the lock.
      await using next = adapter.create(directory)
      const { index } = await next.disk.open(owner)
      const firstEnd = sequence.findIndex((name) => name !== 'open')
      const hasFlushed = sequence[firstEnd] === 'close' && outcomes[firstEnd]?.status === 'fulfilled'
      if (start !== 'new' && hasFlushed) expect(index).toBe(1)
    })
  })
})
