// Both key-value stores.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { type Command, FileStateMachine, type KeyValueStore, LmdbStateMachine } from 'holdfast/kv'
import { drawKeys, drawValue, forEach, type Input, type Rows, times } from './row.ts'

const machines = { files: FileStateMachine, LMDB: LmdbStateMachine }
const ttlMs = 1000

const drawPuts = (input: Input, ttlMs?: number): Command[] =>
  drawKeys(input).map((key) => ({ kind: 'put', key, value: drawValue(input.random), ttlMs }))

/** Applies the commands as an engine does, without waiting for a flush. Each advances the time by `stepMs`. */
function apply(store: KeyValueStore, commands: Command[], stepMs = 0) {
  let { index, term, time, revision } = store.applied()
  const batch = commands.map((command) => {
    time += stepMs
    return { index: ++index, term, time, revision: ++revision, command }
  })
  return store.applyBatch(batch, { index, term, time, revision })
}

export const keyValueRows: Rows = forEach('Keys', machines, (Machine) => {
  async function open(directory: string, commands: Command[] = []): Promise<KeyValueStore> {
    const store = new Machine(directory, { create: true })
    await store.start()
    for (let from = 0; from < commands.length; from += 1000)
      await apply(store, commands.slice(from, from + 1000))
    await store.flush()
    return store
  }

  async function openExpired(input: Input): Promise<KeyValueStore> {
    const store = await open(input.directory, drawPuts(input, ttlMs))
    await apply(store, [{ kind: 'quota', quotaBytes: 1 }], ttlMs)
    return store
  }

  return {
    'calls of `execute` in flight': {
      size: 3000,
      async prepare(input) {
        const [store, puts] = [await open(input.directory), drawPuts(input)]
        return () => Promise.all(puts.map((put) => store.execute([put])))
      },
    },
    'puts with a TTL in one batch, near the quota': {
      size: 2000,
      async prepare(input) {
        const store = await open(input.directory, [{ kind: 'quota', quotaBytes: 50 * input.size }])
        const puts = drawPuts(input, input.size / 2)
        return () => apply(store, puts, 1)
      },
    },
    'keys to get and scan': {
      size: 10_000,
      async prepare(input) {
        const [store, keys] = [await open(input.directory, drawPuts(input)), drawKeys(input)]
        return () => {
          for (const key of keys) store.get(key)
          for (let gte: Buffer | undefined = Buffer.of(0); gte;) gte = store.scan({ gte, limit: 100 }).next
        }
      },
    },
    'keys to take from a queue': {
      size: 1000,
      async prepare(input) {
        const store = await open(input.directory, drawPuts(input))
        return async () => {
          for (let at = 0; at < input.size; at++) {
            const [key] = store.scan({ limit: 1 }).items[0] ?? assert.fail()
            await apply(store, [{ kind: 'delete', key }])
            if (at % 10 === 0) await setImmediate()
          }
        }
      },
    },
    'expired keys, with a scan for each 1,000': {
      size: 10_000,
      async prepare(input) {
        const store = await openExpired(input)
        return () => times(input.size / 1000, () => store.scan({ limit: 1 }))
      },
    },
    'expired keys, with a refused put and a `size` for each 1,000': {
      size: 10_000,
      async prepare(input) {
        const [store, puts] = [await openExpired(input), drawPuts({ ...input, size: input.size / 1000 })]
        return async () => {
          for (const put of puts) {
            assert.equal((await apply(store, [put]))[0]?.code, 'QUOTA_EXCEEDED')
            store.size()
          }
        }
      },
    },
    'expired keys to collect': {
      size: 10_000,
      async prepare(input) {
        const store = await openExpired(input)
        return async () => {
          while ((await store.collectExpired(100)).length > 0);
        }
      },
    },
    'keys to snapshot, restore and reopen': {
      size: 10_000,
      async prepare(input) {
        const source = await open(join(input.directory, 'source'), drawPuts(input))
        const target = await open(join(input.directory, 'target'))
        return async () => {
          const { data, at } = await source.snapshot()
          await target.restore(data, at)
          await target.close()
          await open(join(input.directory, 'target'))
        }
      },
    },
  }
})
