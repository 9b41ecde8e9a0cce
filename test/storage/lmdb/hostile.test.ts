/** Tests an open log against API misuse, reentrant calls and external changes to its directory. */

import { renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  InvalidArgumentError,
  LogNotFoundError,
  type LogStore,
  MemoryLog,
  PoisonedError,
  WriteFailedError,
} from '../../../src/api/holdfast.ts'
import { LmdbEnvironment, LmdbView } from '../../../src/storage/lmdb/index.ts'
import { openNamed, openRoot } from '../../../src/storage/lmdb/native.ts'
import { openLmdbLog, openLmdbLogIn } from '../../../src/storage/log/lmdb/index.ts'
import { maxLogValueBytes } from '../../../src/storage/log/packed-entries.ts'
import { captureWarnings } from '../../support/captured.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
const text = (value: Uint8Array | undefined): string | undefined => value && new TextDecoder().decode(value)
const append = (...values: string[]) => ({ kind: 'append' as const, entries: values.map(bytes) })

describe('mutated and malformed inputs', () => {
  test.each(['push', 'shorten'])(
    'stores the original entries when a failpoint callback mutates the array (%s)',
    (mutation) => {
      const directory = temporaryDirectory()
      const entries = [bytes('a'), bytes('b')]
      const failpoints = new FailpointRegistry()
      const log = openLmdbLog(directory, { create: true, failpoints })
      failpoints.arm('log.commit.before', () => {
        if (mutation === 'push') entries.push(bytes('c'))
        else entries.length = 1
      })
      log.writeSync([{ kind: 'append', entries }])
      expect(log.nextIndex).toBe(2)
      expect(log.read(0, 2).map(text)).toEqual(['a', 'b'])
      expect(log.audit()).toEqual([])
      log.close()
      using reopened = openLmdbLog(directory)
      expect(reopened.nextIndex).toBe(2)
    },
  )

  test('rejects a detached buffer', () => {
    const value = bytes('gone')
    structuredClone(value, { transfer: [value.buffer as ArrayBuffer] })
    using log = openLmdbLog(temporaryDirectory(), { create: true })
    expect(() => log.writeSync([{ kind: 'append', entries: [value] }])).toThrow(InvalidArgumentError)
    expect(log.nextIndex).toBe(0)
  })

  test('rejects a sparse array of operations', () => {
    using log = openLmdbLog(temporaryDirectory(), { create: true })
    const ops = [append('a')]
    ops.length = 2
    expect(() => log.writeSync(ops)).toThrow(InvalidArgumentError)
  })
})

test('rejects the entire batch if a value exceeds the size limit by one byte', () => {
  using log = openLmdbLog(temporaryDirectory(), { create: true })
  const tooLong = new Uint8Array(maxLogValueBytes + 1)
  expect(() => log.writeSync([{ kind: 'append', entries: [bytes('small'), tooLong] }])).toThrow(
    expect.objectContaining({ code: 'HOLDFAST_INVALID_ARGUMENT', argument: 'entries[1]' }),
  )
  expect(() => log.defer([{ kind: 'setMeta', key: 'key', value: tooLong }])).toThrow(InvalidArgumentError)
  expect(log.nextIndex).toBe(0)
})

describe('reentrant calls during a write', () => {
  /** Runs `callback` at most once, to prevent infinite recursion if a reentrant write is accepted. */
  function once(callback: () => void): () => void {
    let isCalled = false
    return () => {
      if (isCalled) return
      isCalled = true
      callback()
    }
  }

  const calls: Record<string, (log: LogStore) => unknown> = {
    commit: (log) => log.writeSync([append('inner')]),
    defer: (log) => log.defer([{ kind: 'trim', upTo: 1 }]),
    flush: (log) => log.flushSync(),
    close: (log) => log.close(),
    abort: (log) => log.abort(),
  }

  const inMemory = (failpoints: FailpointRegistry): LogStore => new MemoryLog({ failpoints })
  const inLmdb = (failpoints: FailpointRegistry): LogStore =>
    openLmdbLog(temporaryDirectory(), { create: true, failpoints })

  function logWith(callback: (log: LogStore) => void, open = inLmdb): LogStore {
    const failpoints = new FailpointRegistry()
    const log = open(failpoints)
    onTestFinished(() => log.abort())
    log.writeSync([append('before')])
    failpoints.arm(
      'log.commit.inside',
      once(() => callback(log)),
    )
    return log
  }

  // Test MemoryLog first, because without the guard, closing LMDB inside a transaction would deadlock.
  test.each(Object.keys(calls))('rejects %s() and completes the outer write', (name) => {
    for (const open of [inMemory, inLmdb]) {
      let rejected: unknown
      const log = logWith((outer) => {
        try {
          calls[name]?.(outer)
        } catch (error) {
          rejected = error
        }
      }, open)
      log.writeSync([append('outer')])
      expect(rejected).toBeInstanceOf(InvalidArgumentError)
      expect(log.read(0, 2).map(text)).toEqual(['before', 'outer'])
      expect(log.audit()).toEqual([])
    }
  })

  test('rejects reads, which could observe uncommitted data', () => {
    const log = logWith((outer) => {
      expect(() => outer.get(0)).toThrow(InvalidArgumentError)
      expect(() => outer.getMeta('key')).toThrow(InvalidArgumentError)
    })
    log.writeSync([append('outer')])
    expect(log.nextIndex).toBe(2)
  })

  test('rejects writing or opening another log, and closing the environment', () => {
    const failpoints = new FailpointRegistry()
    const environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const one = openLmdbLogIn(environment, 'one', { create: true, failpoints })
    const two = openLmdbLogIn(environment, 'two', { create: true })
    const callInside = (): void => {
      expect(() => two.writeSync([append('inner')])).toThrow(InvalidArgumentError)
      expect(() => openLmdbLogIn(environment, 'three', { create: true })).toThrow(InvalidArgumentError)
      expect(() => environment.close()).toThrow(InvalidArgumentError)
    }
    failpoints.arm('log.commit.inside', once(callInside))
    one.writeSync([append('outer')])
    expect(one.nextIndex).toBe(1)
    expect(two.nextIndex).toBe(0)
    expect(openLmdbLogIn(environment, 'three', { create: true }).nextIndex).toBe(0)
    environment.close()
  })
})

describe('observers', () => {
  test('completes a write when an observer throws an unprintable value or rejects', async () => {
    const warnings = captureWarnings()
    const observer = {
      onOpen: (): void => {
        throw Object.create(null)
      },
      onOperation: async (): Promise<void> => {
        throw new Error('too late')
      },
    }
    using log = openLmdbLog(temporaryDirectory(), { create: true, observer })
    log.writeSync([append('a')])
    expect(log.nextIndex).toBe(1)
    await new Promise((resolve) => setImmediate(resolve))
    expect(warnings.map(({ message }) => message)).toEqual(['unprintable value', 'too late'])
  })
})

describe('external changes to the directory', () => {
  test('keeps a log opened by a relative path usable after chdir', () => {
    const [home, elsewhere] = [temporaryDirectory(), temporaryDirectory()]
    const before = process.cwd()
    onTestFinished(() => process.chdir(before))
    process.chdir(home)
    using log = openLmdbLog('./log', { create: true })
    process.chdir(elsewhere)
    log.writeSync([append('a')])
    expect(log.stats().entries).toBe(1)
    expect(log.nextIndex).toBe(1)
  })

  const changes: Record<string, (directory: string) => void> = {
    'was removed': (directory) => rmSync(directory, { recursive: true }),
    'was moved away': (directory) => renameSync(directory, `${directory}-moved`),
    'was replaced': (directory) => {
      renameSync(directory, `${directory}-moved`)
      openLmdbLog(directory, { create: true }).close()
    },
  }

  test.each(Object.keys(changes))('acknowledges no write after the directory %s', (change) => {
    needs('POSIX rules for deleting and renaming open files')
    const directory = join(temporaryDirectory(), 'log')
    const log = openLmdbLog(directory, { create: true })
    log.writeSync([append('a')])
    changes[change]?.(directory)
    expect(() => log.writeSync([{ kind: 'setCompactedIndex', index: 1 }])).toThrow(WriteFailedError)
    expect(() => log.writeSync([append('b')])).toThrow(PoisonedError)
    log.close()
  })

  test('does not overwrite the commits of another program that bypassed the lock', () => {
    const directory = temporaryDirectory()
    const first = openLmdbLog(directory, { create: true })
    first.writeSync([append('first')])
    const root = openRoot(directory)
    root.transactionSync(() => openNamed(root, 'foreign', true))
    void root.close()
    expect(() => first.writeSync([append('lost')])).toThrow(
      expect.objectContaining({ reason: 'io', inDoubt: true }),
    )
    expect(() => first.get(0)).toThrow(PoisonedError)
    first.close()
    using view = LmdbView.open(directory)
    expect(view.databaseNames()).toContain('foreign')
    using reopened = openLmdbLog(directory)
    expect(reopened.read(0, reopened.nextIndex).map(text)).toEqual(['first'])
    expect(reopened.audit()).toEqual([])
  })

  test('does not take a data file that it cannot examine for a missing one', () => {
    needs('POSIX symbolic links')
    const directory = temporaryDirectory()
    symlinkSync('data.mdb', join(directory, 'data.mdb'))
    expect(() => openLmdbLog(directory, { create: true })).toThrow('ELOOP')
  })

  const scenarios: Record<string, (directory: string) => void> = {
    'is a dangling symbolic link': (directory) =>
      symlinkSync(join(directory, 'not-mounted'), join(directory, 'data.mdb')),
    'was removed': (directory) => {
      openLmdbLog(directory, { create: true }).close()
      rmSync(join(directory, 'data.mdb'))
    },
    'was removed together with lock.mdb': (directory) => {
      openLmdbLog(directory, { create: true }).close()
      for (const name of ['data.mdb', 'lock.mdb']) rmSync(join(directory, name))
    },
  }

  test.each(Object.keys(scenarios))('does not create a new log if the data file %s', (scenario) => {
    if (scenario.includes('symbolic link')) needs('POSIX symbolic links')
    const directory = temporaryDirectory()
    scenarios[scenario]?.(directory)
    for (const create of [true, false])
      expect(() => openLmdbLog(directory, { create })).toThrow(/check that the volume is mounted/)
  })

  test('leaves no lock file in an unrelated directory when `create` is not set', () => {
    const directory = temporaryDirectory()
    expect(() => openLmdbLog(directory)).toThrow(LogNotFoundError)
    expect(() => rmSync(join(directory, 'holdfast.lock'))).toThrow(
      expect.objectContaining({ code: 'ENOENT' }),
    )
  })
})

describe('application databases', () => {
  test('allows reads at any time, and writes only inside a transaction', () => {
    using environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const database = environment.openDatabase('mine', { create: true })
    expect(() => database?.put(bytes('key'), bytes('value'))).toThrow(/outside a transaction/)
    environment.transact(() => database?.put(bytes('key'), bytes('value')))
    expect(database?.get(bytes('key'))).toEqual(bytes('value'))
    expect(database?.get(bytes('key'))?.buffer.byteLength).toBe(5)
  })

  test('does not take a detached value for an empty one', () => {
    using environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const database = environment.openDatabase('mine', { create: true })
    const lost = Uint8Array.of(1)
    structuredClone(lost, { transfer: [lost.buffer] })
    expect(() => environment.transact(() => database?.put(bytes('key'), lost))).toThrow('detached')
    expect(database?.get(bytes('key'))).toBeUndefined()
  })
})

test('stats() works on a poisoned log, and throws ClosedError after the environment is closed', () => {
  const failpoints = new FailpointRegistry()
  const environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
  const log = openLmdbLogIn(environment, 'log', { create: true, failpoints })
  log.writeSync([append('a')])
  using _armed = failpoints.arm('log.commit.inside', 'return(EIO)')
  expect(() => log.writeSync([append('b')])).toThrow(WriteFailedError)
  expect(log.stats()).toMatchObject({ isPoisoned: true, entries: 1, nextIndex: 1 })
  environment.close()
  expect(() => log.stats()).toThrow(expect.objectContaining({ code: 'HOLDFAST_CLOSED' }))
})
