/** Checks that a failure remains visible to later scrapes, even if the store is closed right away. */

import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { failureReasons, ReadFailedError } from '../../src/base/index.ts'
import { createMetrics } from '../../src/metrics/index.ts'
import { FileStateMachine } from '../../src/state/kv/index.ts'
import { LmdbEnvironment } from '../../src/storage/lmdb/index.ts'
import { type LogStore, MemoryLog, openLog } from '../../src/storage/log/index.ts'
import { openLmdbLog, openLmdbLogIn, removeLmdbLog } from '../../src/storage/log/lmdb/index.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { SnapshotStore } from '../../src/storage/snapshots/index.ts'
import { needs } from '../support/needs.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { openEvent, writeEvent } from './events.ts'
import { failuresIn, scrape, seriesWith, valueIn } from './scrape.ts'

function createFixture() {
  const registry = new Registry()
  const failpoints = new FailpointRegistry()
  const observer = createMetrics({ registry })
  const instrumented = { name: 'orders', observer, failpoints }
  const common = { ...instrumented, create: true }
  const failed = (store = 'log') => valueIn(registry, `failed{log="orders",store="${store}"}`)
  const failures = () => failuresIn(registry)
  return { registry, failpoints, observer, instrumented, common, failed, failures }
}

const appendOne = [{ kind: 'append', entries: [new Uint8Array(1)] }] as const

describe.each<[string, (directory: string, options: ReturnType<typeof createFixture>['common']) => LogStore]>(
  [
    ['openLog', openLog],
    ['openLmdbLog', openLmdbLog],
  ],
)('%s: a disk failure', (_name, open) => {
  test('is exported until the log is successfully reopened', async () => {
    const { failpoints, common, failed, failures, registry } = createFixture()
    const directory = temporaryDirectory()
    const log = open(directory, common)
    log.writeSync(appendOne)
    expect(await failed()).toBe(0)
    const dead = failpoints.arm('log.open', 'return(EIO)')
    failpoints.arm('log.commit.after', '1*return(EIO)')
    expect(() => log.writeSync(appendOne)).toThrow()
    log.close()
    expect(await failed()).toBe(1)
    expect(() => open(directory, common)).toThrow()
    expect(await failed()).toBe(1)
    expect(await failures()).toStrictEqual(['1 append io', '1 open io'])
    dead.disarm()
    using _again = open(directory, common)
    expect(await failed()).toBe(0)
    const age = await valueIn(registry, 'last_failure_age_seconds{log="orders",op="append",reason="io"}')
    expect(age).toBeGreaterThan(0)
  })

  test('is exported if the first open fails', async () => {
    const { failpoints, common, failed, failures } = createFixture()
    failpoints.configure('log.open=return(EIO)')
    expect(() => open(temporaryDirectory(), common)).toThrow()
    expect([await failed(), await failures()]).toStrictEqual([1, ['1 open io']])
  })

  test('is counted, but leaves the log in service, when its own process opens it again', async () => {
    const { common, failed, failures } = createFixture()
    const directory = temporaryDirectory()
    using _log = open(directory, common)
    expect(() => open(directory, common)).toThrow()
    expect([await failed(), await failures()]).toStrictEqual([0, ['1 open locked']])
  })
})

test('a write failure is still exported after a clean close', async () => {
  const { failpoints, instrumented, failed, failures } = createFixture()
  const log = new MemoryLog(instrumented)
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  expect(() => log.writeSync(appendOne)).toThrow()
  log.close()
  expect([await failed(), await failures()]).toStrictEqual([undefined, ['1 append no_space']])
})

test('a log is reported as failed if its directory is removed', async () => {
  needs('POSIX rules for deleting and renaming open files')
  const { common, failed } = createFixture()
  const directory = join(temporaryDirectory(), 'log')
  const log = openLog(directory, common)
  onTestFinished(() => log.abort())
  rmSync(directory, { recursive: true })
  expect(await failed()).toBe(1)
})

test('a failed read throws a typed error and is exported', () => {
  const { common, failures } = createFixture()
  const directory = temporaryDirectory()
  using log = openLog(directory, { ...common, segmentBytes: 65_536 })
  for (let commit = 0; commit < 3; commit++)
    log.writeSync([{ kind: 'append', entries: [new Uint8Array(40_000)] }])
  rmSync(join(directory, 'segment-0000000001'))
  expect(() => log.get(0)).toThrow(ReadFailedError)
  return expect(failures()).resolves.toStrictEqual(['1 read missing'])
})

test('Raft storage is reported as failed if its snapshots cannot be opened', async () => {
  needs('POSIX symbolic links')
  const { common, failed } = createFixture()
  const directory = temporaryDirectory()
  RaftStorage.open(directory, common).close()
  rmSync(join(directory, 'snapshots'), { recursive: true })
  symlinkSync('/proc/nowhere', join(directory, 'snapshots'))
  expect(() => RaftStorage.open(directory, common)).toThrow()
  expect(await failed()).toBe(1)
})

test('a corrupt read is exported', async () => {
  const { failpoints, instrumented, failures } = createFixture()
  using log = new MemoryLog(instrumented)
  log.writeSync(appendOne)
  failpoints.arm('log.read', '1*return')
  expect(() => log.get(0)).toThrow()
  expect(await failures()).toStrictEqual(['1 read corrupt'])
})

test('a state machine failure is exported until the state machine is reopened', async () => {
  const { failpoints, common, failed, failures } = createFixture()
  const directory = temporaryDirectory()
  const machine = new FileStateMachine(directory, common)
  await machine.start()
  failpoints.arm('state.files.checkpoint.write', '1*return(ENOSPC)')
  await machine.execute([{ kind: 'put', key: Buffer.from('a'), value: Buffer.from('1') }])
  await expect(machine.checkpoint()).rejects.toThrow()
  failpoints.arm('state.apply.after', '1*return')
  await expect(machine.execute([])).rejects.toThrow()
  await machine.close()
  expect(await failed('state')).toBe(1)
  expect(await failures()).toStrictEqual(['1 apply injected', '1 checkpoint no_space'])
  failpoints.arm('state.open', '1*return(EIO)')
  await expect(new FileStateMachine(directory, common).start()).rejects.toThrow()
  expect((await failures()).at(-1)).toBe('1 open io')
  const again = new FileStateMachine(directory, common)
  await again.start()
  expect(await failed('state')).toBe(0)
  await again.close()
})

describe('a flush that hangs', () => {
  const longest = (registry: Registry) => valueIn(registry, 'longest_commit_seconds{log="orders"}')

  test('is exported while pending, even after later writes are queued', async () => {
    const { registry, common } = createFixture()
    const log = openLog(temporaryDirectory(), common)
    vi.useFakeTimers({ toFake: ['performance'] })
    onTestFinished(() => void vi.useRealTimers())
    const first = log.write(appendOne)
    vi.advanceTimersByTime(45_000)
    const second = log.write(appendOne)
    expect(await longest(registry)).toBe(45)
    await Promise.all([first, second])
    log.close()
  })

  test('is exported for five minutes after it ends, whether the write succeeded or failed', async () => {
    const { registry, observer } = createFixture()
    vi.useFakeTimers({ toFake: ['performance'] })
    onTestFinished(() => void vi.useRealTimers())
    observer.onOpen?.(openEvent('orders'))
    for (const emit of [
      () => observer.onOperation?.(writeEvent('orders', { durationMs: 45_000 })),
      () =>
        observer.onFailure?.({
          log: 'orders',
          store: 'log',
          operation: 'commit',
          reason: 'io',
          error: undefined,
          durationMs: 45_000,
        }),
    ]) {
      emit()
      vi.advanceTimersByTime(299_000)
      observer.onOperation?.(writeEvent('orders', { durationMs: 1 }))
      expect(await longest(registry)).toBe(45)
      vi.advanceTimersByTime(301_000)
      expect(await longest(registry)).toBeLessThan(1)
    }
  })
})

test('a successful snapshot clears the age of the last snapshot failure', async () => {
  const { registry, failpoints, instrumented, failures } = createFixture()
  const store = SnapshotStore.open(temporaryDirectory(), instrumented)
  const write = () => store.write({ index: 1, term: 1 }, Buffer.from('abc'))
  const age = () => seriesWith(registry, 'last_failure_age_seconds')
  failpoints.arm('snapshot.write', '1*return(ENOSPC)')
  await expect(write()).rejects.toThrow()
  expect(await age()).toHaveLength(1)
  await write()
  expect([await age(), await failures()]).toStrictEqual([[], ['1 snapshot no_space']])
  store.close()
})

test('the counters of failures start at 0 if their labels are known', async () => {
  const { registry, observer } = createFixture()
  observer.onOpen?.(openEvent('orders'))
  expect([...(await scrape(registry))].filter(([name]) => /failure|discarded/.test(name))).toStrictEqual([
    ...failureReasons.map((reason) => [`failures_total{reason="${reason}"}`, 0]),
    ['discarded_tails_total{log="orders"}', 0],
    ['discarded_tail_bytes_total{log="orders"}', 0],
  ])
})

test.each([true, false])(
  'failures_total counts each failure once, and never falls (perLog: %s)',
  async (perLog) => {
    const step = fc.record({
      action: fc.constantFrom('fail', 'forget', 'remove'),
      log: fc.constantFrom('a', 'b'),
      reason: fc.constantFrom(...failureReasons),
    })
    const property = fc.property(fc.array(step), async (steps) => {
      const registry = new Registry()
      const observer = createMetrics({ registry, perLog })
      const failed: string[] = []
      for (const { action, log, reason } of steps) {
        if (action === 'forget') observer.forget(log)
        else if (action === 'remove') observer.onRemove?.({ log })
        else {
          const batch = ['save_hard_state', 'append']
          observer.onFailure?.({ log, store: 'log', operation: 'save', batch, reason, error: new Error() })
          failed.push(reason)
        }
        const series = await scrape(registry)
        for (const each of failureReasons)
          expect(series.get(`failures_total{reason="${each}"}`)).toBe(failed.filter((r) => r === each).length)
      }
    })
    await fc.assert(property, propertyParameters(30))
  },
)

describe.each([true, false])('a log that is gone (perLog: %s)', (perLog) => {
  const failedSeries = async (registry: Registry) =>
    [...(await scrape(registry))].filter(([name, value]) => name.startsWith('failed{') && value > 0).length

  function breakLog(log: LogStore, failpoints: FailpointRegistry): void {
    using _armed = failpoints.arm('log.commit.after', 'return(EIO)')
    expect(() => log.writeSync(appendOne)).toThrow()
  }

  test('is forgotten by its name or its directory, and only when it is closed', async () => {
    const [registry, failpoints, home] = [new Registry(), new FailpointRegistry(), temporaryDirectory()]
    const observer = createMetrics({ registry, perLog })
    const logs = [undefined, undefined, 'named'].map((name, at) =>
      openLog(join(home, ['group-1/log', 'group-10', 'other'][at] ?? ''), {
        name,
        create: true,
        observer,
        failpoints,
      }),
    )
    for (const log of logs) breakLog(log, failpoints)
    expect(() => observer.forget('named')).toThrow('it is open')
    for (const log of logs) log.close()
    expect([join(home, 'group-1'), 'named', 'named'].map(observer.forget)).toEqual([true, true, false])
    expect(await failedSeries(registry)).toBe(1)
    observer.forget(join(home, 'group-10'))
    expect(await failedSeries(registry)).toBe(0)
    if (perLog) expect(await seriesWith(registry, 'log=')).toEqual([])
  })

  test.each(['environment', 'call'])(
    'is dropped by removeLmdbLog, with the observer of the %s',
    async (place) => {
      const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
      const observer = createMetrics({ registry, perLog })
      using environment = LmdbEnvironment.open(temporaryDirectory(), {
        create: true,
        ...(place === 'environment' && { observer }),
      })
      openLmdbLogIn(environment, 'group', { create: true }).close()
      failpoints.arm('log.open', '1*return(EIO)')
      expect(() => openLmdbLogIn(environment, 'group', { observer, failpoints })).toThrow()
      expect(await failedSeries(registry)).toBe(1)
      removeLmdbLog(environment, 'group', place === 'call' ? { observer } : {})
      expect([await failedSeries(registry), await seriesWith(registry, '#group')]).toEqual([0, []])

      // A late message for the group is counted, but puts no store out of service.
      expect(() => openLmdbLogIn(environment, 'group', { observer })).toThrow()
      expect(await failuresIn(registry)).toContain('1 open missing')
      expect(await failedSeries(registry)).toBe(0)
    },
  )
})
