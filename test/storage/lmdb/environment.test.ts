/** The calls with which an application keeps its own data beside its logs. */
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { LmdbEnvironment, openLmdbLogIn } from '../../../src/api/lmdb.ts'
import { ClosedError, InvalidArgumentError, WriteFailedError } from '../../../src/base/index.ts'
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
