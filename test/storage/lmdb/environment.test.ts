/** The calls with which an application keeps its own data beside its logs. */
import { runInNewContext } from 'node:vm'
import { describe, expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { type LmdbDatabase, LmdbEnvironment, openLmdbLogIn } from '../../../src/api/lmdb.ts'
import { ClosedError, InvalidArgumentError, WriteFailedError } from '../../../src/base/index.ts'
import { oddValues } from '../../support/odd-values.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

const create = { create: true }
const [a, b] = [Uint8Array.of(1), Uint8Array.of(2)]
const all = { from: Uint8Array.of(0), to: Uint8Array.of(255) }
const append = [{ kind: 'append', entries: [a, b] }] as const

test('transact() aborts a callback that returns a promise, and ignores any other result', async () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  const database = environment.openDatabase('state', create) ?? expect.unreachable()
  const work = async () => {
    database.put(a, a)
    await Promise.resolve()
    database.put(b, b)
  }
  expect(() => environment.transact(work)).toThrow(InvalidArgumentError)
  await Promise.resolve()
  expect(database.count()).toBe(0)
  environment.transact(() => [a, b].map((key) => database.put(key, key)))
  expect(database.count()).toBe(2)
})

const unusualArrays: Record<string, (length: number) => Uint8Array> = {
  'in shared memory': (length) => new Uint8Array(new SharedArrayBuffer(length + 1), 1),
  'of another realm': (length) => runInNewContext(`new Uint8Array(${length})`),
}

describe.for(Object.entries(unusualArrays))('an array %s', ([, allocate]) => {
  test.for([0, 4, 100_000])('is stored with its %i bytes, in a database and in a log', async (length) => {
    using environment = LmdbEnvironment.open(fastDirectory(), create)
    const database = environment.openDatabase('state', create) ?? expect.unreachable()
    const log = openLmdbLogIn(environment, 'log', create)
    const value = allocate(length).fill(97)
    environment.transact(() => database.put(allocate(1).fill(1), value))
    const ops = [
      { kind: 'append', entries: [value] },
      { kind: 'setMeta', key: 'a', value },
    ] as const
    log.writeSync(ops)
    await log.write(ops)
    const stored = [database.get(a), ...log.read(0, 2), log.getMeta('a')]
    const decoder = new TextDecoder()
    expect(stored.map((bytes) => bytes && decoder.decode(bytes))).toEqual(Array(4).fill('a'.repeat(length)))
  })
})

test('a database hands out only copies', () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  const database = environment.openDatabase('state', create) ?? expect.unreachable()
  environment.transact(() => [a, b].map((key) => database.put(key, key)))
  const keys = database.keys(all, 2)
  expect([keys, keys.map((key) => database.get(key))]).toEqual(Array(2).fill([a, b]))
  expect(database).not.toHaveProperty('forEach')
})

test('openDatabase() refuses the name of an open or closed log, and accepts any other', () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  openLmdbLogIn(environment, 'open', create)
  openLmdbLogIn(environment, 'closed', create).close()
  for (const name of ['open', 'closed'])
    for (const create of [true, false])
      expect(() => environment.openDatabase(name, { create })).toThrow(InvalidArgumentError)
  expect(environment.openDatabase('open/state', create)?.count()).toBe(0)
})

test('close() makes the deferred and staged writes of its logs durable, even if one of them fails', async () => {
  const environment = LmdbEnvironment.open(fastDirectory(), create)
  const failpoints = new FailpointRegistry()
  const failing = openLmdbLogIn(environment, 'failing', { create: true, failpoints })
  const deferred = openLmdbLogIn(environment, 'deferred', create)
  for (const log of [failing, deferred]) log.defer([{ kind: 'setMeta', key: 'decided', value: a }])
  openLmdbLogIn(environment, 'staged', create).stage(append)
  failpoints.arm('log.close', 'return(ENOSPC)')
  expect(() => environment.close()).toThrow(WriteFailedError)
  expect(() => deferred.nextIndex).toThrow(ClosedError)
  environment.close()
  await environment.closed
  using reopened = LmdbEnvironment.open(environment.directory)
  expect(openLmdbLogIn(reopened, 'deferred').getMeta('decided')).toEqual(a)
  expect(openLmdbLogIn(reopened, 'staged').nextIndex).toBe(2)
})

describe('a database', () => {
  function setUp() {
    const environment = LmdbEnvironment.open(fastDirectory(), create)
    onTestFinished(() => environment.close())
    const database = environment.openDatabase('state', create) ?? expect.unreachable()
    environment.transact(() => database.put(a, a))
    return { environment, database }
  }

  const notBytes = [...oddValues, new Uint16Array(1), new ArrayBuffer(1)]
  const tooLong = new Uint8Array(1979)
  const notKeys = [...notBytes, new Uint8Array(), tooLong]
  const calls: [string, readonly unknown[], (database: LmdbDatabase, invalid: never) => unknown][] = [
    ['the key of get()', notKeys, (database, key) => database.get(key)],
    ['the key of put()', notKeys, (database, key) => database.put(key, b)],
    ['the value of put()', notBytes, (database, value) => database.put(a, value)],
    ['the key of remove()', notKeys, (database, key) => database.remove(key)],
    [
      'a range',
      [...oddValues, { from: b, to: a }, { ...all, reverse: true }],
      (database, range) => database.keys(range, 1),
    ],
    ['the start of a range', [...notBytes, tooLong], (database, from) => database.keys({ ...all, from }, 1)],
    ['the end of a range', notKeys, (database, to) => database.keys({ from: new Uint8Array(), to }, 1)],
    ['a limit', oddValues, (database, limit) => database.keys(all, limit)],
  ]

  test.each(calls)('refuses %s if it is invalid, and the transaction continues', (_, values, call) => {
    const { environment, database } = setUp()
    environment.transact(() => {
      for (const value of values) expect(() => call(database, value as never)).toThrow(InvalidArgumentError)
      database.put(b, b)
    })
    expect(database.keys(all, 9).map((key) => database.get(key))).toEqual([a, b])
  })

  test('accepts the longest key, an empty value, and the widest and narrowest range', () => {
    const { environment, database } = setUp()
    const [longest, empty] = [new Uint8Array(1978).fill(9), new Uint8Array()]
    environment.transact(() => database.put(longest, empty))
    expect(database.get(longest)).toEqual(empty)
    expect(database.keys({ from: empty, to: longest }, Number.POSITIVE_INFINITY)).toEqual([a])
    expect(database.keys({ from: a, to: a }, 1)).toEqual([])
  })

  test('refuses a write outside a transaction, and a transaction without a callback', () => {
    const { environment, database } = setUp()
    for (const call of [
      () => database.put(b, b),
      () => database.remove(a),
      () => environment.transact(b as never),
    ])
      expect(call).toThrow(InvalidArgumentError)
    expect([database.keys(all, 9), environment.isPoisoned]).toEqual([[a], false])
  })

  test('throws ClosedError once its environment is closed', () => {
    const { environment, database } = setUp()
    environment.close()
    for (const call of [
      () => database.get(a),
      () => database.put(a, a),
      () => database.remove(a),
      () => database.keys(all, 1),
      () => database.count(),
    ])
      expect(call).toThrow(ClosedError)
  })

  test('is opened only with valid options', () => {
    const { environment } = setUp()
    for (const options of [...oddValues, { create: 'no' }, { ...create, dupSort: true }])
      expect(() => environment.openDatabase('other', options as never)).toThrow(InvalidArgumentError)
  })
})
