import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import type { LogOp } from '../../../src/api/holdfast.ts'
import { LmdbEnvironment, listLmdbLogs, openLmdbLogIn, removeLmdbLog } from '../../../src/api/lmdb.ts'
import type { FailureEvent } from '../../../src/base/index.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { errorOf } from '../../support/thrown-by.ts'

const create = { create: true }
const key = Buffer.from('key')
const content: LogOp[] = [
  { kind: 'append', entries: Array(100).fill(new Uint8Array(1000)) },
  { kind: 'setMeta', key: 'vote', value: Uint8Array.of(1) },
]

function createLog(environment: LmdbEnvironment, name: string): void {
  using log = openLmdbLogIn(environment, name, create)
  log.writeSync(content)
}

test('lists open and closed logs, but not the databases of the application', () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  expect(listLmdbLogs(environment)).toEqual([])
  const settings = environment.openDatabase('settings', create)
  // The key of a log's bounds.
  environment.transact(() => [settings?.put(Uint8Array.of(1), key), settings?.put(key, key)])
  createLog(environment, 'closed')
  openLmdbLogIn(environment, 'also-open', create)
  expect(listLmdbLogs(environment)).toEqual(['also-open', 'closed'])
  expect(settings?.get(key)).toHaveLength(3)
  environment.close()
  expect(errorOf(() => listLmdbLogs(environment))).toMatchObject({ code: 'HOLDFAST_CLOSED' })
})

test('an empty database of the application is not taken for a new log', () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  environment.openDatabase('settings', create)
  expect(errorOf(() => createLog(environment, 'settings'))).toMatchObject({
    code: 'HOLDFAST_INVALID_ARGUMENT',
  })
})

test("the application's transactions free the space of a closed log, even if no log is opened", () => {
  const directory = fastDirectory()
  {
    using environment = LmdbEnvironment.open(directory, create)
    using log = openLmdbLogIn(environment, 'log', create)
    log.writeSync([{ kind: 'append', entries: Array(4000).fill(new Uint8Array(1000)) }])
    log.writeSync([{ kind: 'trim', upTo: 4000 }])
  }
  using environment = LmdbEnvironment.open(directory)
  const { usedBytes } = environment.stats()
  const settings = environment.openDatabase('settings', create)
  for (let count = 0; count < 1000; count++)
    environment.transact(() => settings?.put(Buffer.from(`${count}`), new Uint8Array(3000)))
  expect(environment.stats().usedBytes).toBeLessThan(1.1 * usedBytes)
})

describe('removeLmdbLog()', () => {
  test('deletes the entries and the vote for good, and keeps the pending writes of other logs', async () => {
    const environment = LmdbEnvironment.open(fastDirectory(), create)
    createLog(environment, 'retired')
    const pending = openLmdbLogIn(environment, 'other', create).write(content)
    removeLmdbLog(environment, 'retired')
    await pending
    environment.close()
    using reopened = LmdbEnvironment.open(environment.directory)
    expect(listLmdbLogs(reopened)).toEqual(['other'])
    expect(openLmdbLogIn(reopened, 'other').nextIndex).toBe(100)
    const again = openLmdbLogIn(reopened, 'retired', create)
    expect([again.nextIndex, again.getMeta('vote')]).toEqual([0, undefined])
  })

  test('frees the name for the application at once', () => {
    using environment = LmdbEnvironment.open(fastDirectory(), create)
    createLog(environment, 'retired')
    removeLmdbLog(environment, 'retired')
    expect(environment.openDatabase('retired', { create: false })).toBeUndefined()
    expect(environment.openDatabase('retired', create)?.count()).toBe(0)
  })

  test('lets new logs reuse the pages', () => {
    using environment = LmdbEnvironment.open(fastDirectory(), create)
    for (let group = 0; group < 100; group++) {
      createLog(environment, `${group}`)
      removeLmdbLog(environment, `${group}`)
    }
    expect(environment.stats().usedBytes).toBeLessThan(10 * 100 * 1000)
  })

  test('refuses an open log, a missing one, and a database of the application', () => {
    using environment = LmdbEnvironment.open(fastDirectory(), create)
    using log = openLmdbLogIn(environment, 'open', create)
    const settings = environment.openDatabase('settings', create)
    environment.transact(() => settings?.put(key, key))
    const remove = (name: string) => errorOf(() => removeLmdbLog(environment, name))
    expect(remove('open')).toMatchObject({ code: 'HOLDFAST_LOG_LOCKED' })
    expect(remove('missing')).toMatchObject({ code: 'HOLDFAST_LOG_NOT_FOUND' })
    expect(remove('settings')).toMatchObject({ code: 'HOLDFAST_INVALID_ARGUMENT' })
    expect(remove('~catalog')).toMatchObject({ code: 'HOLDFAST_INVALID_ARGUMENT' })
    log.writeSync(content)
    expect(settings?.get(key)).toHaveLength(3)
  })

  test.each([
    ['log.commit.before', { inDoubt: false }, ['group']],
    ['log.commit.inside', { inDoubt: false }, ['group']],
    ['log.commit.after', { inDoubt: true }, []],
  ])('is atomic and reported if it fails at %s', (site, error, remaining) => {
    const environment = LmdbEnvironment.open(fastDirectory(), create)
    createLog(environment, 'group')
    const failpoints = new FailpointRegistry()
    failpoints.arm(site, 'return(ENOSPC)')
    const failures: string[] = []
    const observer = {
      onFailure: ({ operation, reason }: FailureEvent) => failures.push(`${operation} ${reason}`),
    }
    expect(errorOf(() => removeLmdbLog(environment, 'group', { failpoints, observer }))).toMatchObject(error)
    expect(failures).toEqual(['remove no_space'])
    if (error.inDoubt) environment.close()
    using current = error.inDoubt ? LmdbEnvironment.open(environment.directory) : environment
    expect(listLmdbLogs(current)).toEqual(remaining)
    for (const name of remaining) expect(openLmdbLogIn(current, name).read(0, 100)).toHaveLength(100)
  })

  test('closes a handle to the database, which LMDB would give to the next log', () => {
    using environment = LmdbEnvironment.open(fastDirectory(), create)
    createLog(environment, 'retired')
    const handle = environment.findDatabase('retired')
    removeLmdbLog(environment, 'retired')
    using _next = openLmdbLogIn(environment, 'next', create)
    const write = () => environment.transact(() => handle?.put(key, key))
    expect(errorOf(write)).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})
