/** An entry with a stored index and term is skipped only if it is the stored entry. */
import { isDeepStrictEqual } from 'node:util'
import { deserialize, serialize } from 'node:v8'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { type Codec, createCborCodec } from '../../../src/api/holdfast.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { type RaftEntry, RaftStorage } from '../../../src/storage/raft/index.ts'
import { MemorySnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { logBackends } from '../../support/log-backends.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { commands, nodeWith } from './fixtures.ts'

/** CBOR encodes the first two differently, although they are one value. */
const values = [{ a: 1, b: 2 }, { b: 2, a: 1 }, { a: 1, b: 3 }, new Uint8Array(), Uint8Array.of(0)]
const content = fc.oneof(
  fc.record({
    kind: fc.constantFrom('command', 'command', 'config', 'noop'),
    tag: fc.constantFrom(undefined, 0, 0, 1),
    data: fc.constantFrom(...values),
  }),
  fc.constant({ kind: 'noop', tag: undefined, data: undefined } as const),
)
const meaningOf = ({ kind, tag = 0, data = new Uint8Array() }: RaftEntry<unknown>) => ({ kind, tag, data })

describe.for(Object.entries(logBackends))('in %s', ([, open]) => {
  test('an acknowledged entry is in the log, and a true repeat is harmless', async () => {
    const save = fc.record({ back: fc.nat(2), contents: fc.array(content, { minLength: 1, maxLength: 2 }) })
    const property = fc.property(fc.array(save, { maxLength: 40, size: 'max' }), async (saves) => {
      const { log, owner } = open()
      using _ = owner
      const deps = { log, snapshots: new MemorySnapshotStore() }
      const storage = new RaftStorage<unknown>(deps, { codec: createCborCodec() })
      const expected: ReturnType<typeof meaningOf>[] = []
      for (const { back, contents } of saves) {
        const from = Math.max(0, expected.length - back)
        const entries = contents.map(
          (each, at) => ({ ...each, index: from + at + 1, term: 0 }) as RaftEntry<unknown>,
        )
        const meanings = entries.map(meaningOf)
        const differs = meanings.some((each, at) => !isDeepStrictEqual(each, expected[from + at] ?? each))
        if (differs) await expect(storage.save({ entries })).rejects.toThrow('has a different entry')
        else {
          await storage.save({ entries })
          expected.splice(from, meanings.length, ...meanings)
        }
      }
      expect(storage.log.entries(1, storage.log.lastIndex + 1).map(meaningOf)).toEqual(expected)
    })
    await fc.assert(property, propertyParameters(15))
  })
})

test('with the default codec, no data equals empty data, and the blocking calls compare too', () => {
  const node = nodeWith([1])
  node.log.appendSync([{ index: 2, term: 1, kind: 'noop' }])
  node.log.appendSync([...commands(1, [1]), { index: 2, term: 1, kind: 'noop', data: Buffer.of() }])
  const entries = [{ index: 2, term: 1, kind: 'noop', data: Buffer.of(0) } as const]
  expect(() => node.log.appendSync(entries)).toThrow('has a different entry')
  expect(() => node.saveSync({ entries })).toThrow('has a different entry')
})

test('compares values with private fields, and those of a codec with a nonce', () => {
  class Payment {
    readonly #amount: number
    constructor(amount = 0) {
      this.#amount = amount
    }
    get amount() {
      return this.#amount
    }
  }
  let nonce = 0
  function open<T>(codec: Codec<T>) {
    const deps = { log: new MemoryLog(), snapshots: new MemorySnapshotStore() }
    const { log } = new RaftStorage<unknown>(deps, { codec })
    return (data: T) => log.appendSync([{ index: 1, term: 0, kind: 'command', data }])
  }
  const pay = open<Payment>({ encode: ({ amount }) => Buffer.of(amount), decode: ([a]) => new Payment(a) })
  const send = open<Buffer>({
    encode: (bytes) => Buffer.of(nonce++, ...bytes),
    decode: (bytes) => Buffer.from(bytes.slice(1)),
  })
  const put = open<object>({ encode: serialize, decode: deserialize })
  put({ key: 1, value: Buffer.of(1) })
  put({ value: Buffer.of(1), key: 1 })
  for (const _repeat of [1, 2]) {
    pay(new Payment(1))
    send(Buffer.of(1))
  }
  expect(() => pay(new Payment(2))).toThrow('has a different entry')
  expect(() => send(Buffer.of(2))).toThrow('has a different entry')
})
