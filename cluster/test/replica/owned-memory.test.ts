/** What a replica gives to its machine, its callers and its engine shares no memory with anything else. */
import { bytesCodec } from 'holdfast'
import { expect, test } from 'vitest'
import { ResultCache } from '../../src/replica/idempotency.ts'
import { encodeRevisionJump, type OutgoingSnapshot } from '../../src/replica/index.ts'
import { openLeader } from './test-replica.ts'

/** Checks that `bytes` fill their buffer, and transfers that buffer. */
function giveAway(bytes: Uint8Array): string {
  const text = Buffer.from(bytes).toString()
  expect(bytes.buffer.byteLength).toBe(bytes.length)
  structuredClone(bytes, { transfer: [bytes.buffer as ArrayBuffer] })
  expect(bytes.length).toBe(0)
  return text
}

const openWith = (apply: (command: never) => unknown, codec?: typeof bytesCodec) =>
  openLeader({ machine: { codec, apply, save: () => [new Uint8Array()], load() {} } as never })

test('a machine may transfer each command of a batch', async () => {
  const { replica, commit } = await openWith(giveAway, bytesCodec)
  const texts = ['a', 'b', 'c'.repeat(600), 'd']
  const results = Promise.all(texts.map((text) => replica.propose(Buffer.from(text) as never)))
  await commit()
  expect(await results).toEqual(texts)
})

test('each attempt with one idempotency key owns its result', async () => {
  const { replica, run } = await openWith((text: string) => ({ rows: [new TextEncoder().encode(text)] }))
  const options = { idempotencyKey: 'key' }
  const results = await Promise.all([replica.propose('a', options), run('a', 'key')])
  const take = (result: unknown) => (result as { rows: Uint8Array[] }).rows.splice(0).map(giveAway)
  expect(results.map(take)).toEqual([['a'], ['a']])
  for (let retry = 0; retry < 2; retry++) expect(take(await run('a', 'key'))).toEqual(['a'])
})

test('a retry gets the first result even if that was a part of the state, which has changed since', async () => {
  const list: string[] = []
  const { run } = await openWith((command: string) => list.push(command) && list)
  await run('a', 'key')
  await run('b')
  expect(await run('a', 'key')).toEqual(['a'])
})

test('a cached result keeps its types and its cycles', () => {
  const bytes = [Buffer.from('a'), new Float64Array([1, 2]).subarray(1), new DataView(new ArrayBuffer(4), 2)]
  const containers = [new ArrayBuffer(1), new Date(5), new Map([[1, {}]]), new Set([[]]), Object.create(null)]
  const value = {
    bytes,
    containers,
    error: new RangeError('no'),
    parsed: JSON.parse('{"__proto__":{}}'),
    self: {},
  }
  value.self = value
  const cache = new ResultCache()
  cache.set('key', value)
  const copy = cache.get('key')?.value as typeof value
  expect(copy).toStrictEqual(value)
  expect(copy.self).toBe(copy)
  expect(copy.bytes.map(({ buffer }) => buffer.byteLength)).toEqual([1, 8, 2])
  expect(copy.containers.filter((item) => containers.includes(item))).toEqual([])
})

test('a result that is too deep to copy is not cached', () => {
  let value = {}
  for (let depth = 0; depth < 100_000; depth++) value = { value }
  const cache = new ResultCache()
  cache.set('key', value)
  expect(cache.get('key')).toBeUndefined()
})

test('an engine may transfer entries, membership changes and snapshot offers', async () => {
  const { replica, run, drain, append, commit } = await openLeader()
  await run('a')
  await replica.takeSnapshot()
  const outgoing = replica.sendSnapshot() as OutgoingSnapshot
  expect(giveAway(outgoing.offer)).toBe(giveAway(outgoing.offer))
  giveAway(encodeRevisionJump(1))
  const accepted = replica.proposeMembership(Buffer.from('members'))
  const [entry] = drain() as [Uint8Array]
  replica.admit(entry, (data, change) => giveAway(change as Uint8Array) === 'members' && append(data))
  giveAway(entry)
  await commit([])
  expect(await accepted).toBe(true)
})

test('the cache counts a result to any depth, and keeps the named fields of an array', () => {
  const cache = new ResultCache()
  const value = [[[[[[Buffer.alloc(2 ** 20)]]]]]]
  for (let key = 0; key < 20; key++) cache.set(`${key}`, value)
  expect([cache.get('0'), cache.get('19') !== undefined]).toEqual([undefined, true])
  cache.set('match', /(?<letter>a)/.exec('a'))
  expect(cache.get('match')?.value).toHaveProperty('groups.letter', 'a')
})

test('a cached result keeps the fields that symbols name', () => {
  const value = { [Symbol.for('kind')]: ['row'] }
  const cache = new ResultCache()
  cache.set('key', value)
  expect(cache.get('key')?.value).toStrictEqual(value)
})

test('an instance is cached however much of the state it leads to', () => {
  class Revision {
    readonly previous: unknown
    constructor(previous: unknown) {
      this.previous = previous
    }
  }
  let value = new Revision(undefined)
  for (let depth = 0; depth < 100_000; depth++) value = new Revision(value)
  const cache = new ResultCache()
  cache.set('key', value)
  expect(cache.get('key')?.value === value).toBe(true)
})

test('the cache counts the items in a subclass of Map', () => {
  class Rows extends Map<number, Buffer> {}
  const value = new Rows([[1, Buffer.alloc(2 ** 20)]])
  const cache = new ResultCache()
  for (let key = 0; key < 20; key++) cache.set(`${key}`, value)
  expect(['0', '19'].map((key) => cache.get(key) !== undefined)).toEqual([false, true])
})
