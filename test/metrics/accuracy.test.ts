/** Compares metrics with values that the test measures itself. Only injected delays advance the clock. */
import { existsSync, readdirSync, statfsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { type FileSystem, nodeFileSystem } from '../../src/base/files/index.ts'
import { createMetrics } from '../../src/metrics/index.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/state/kv/index.ts'
import { MemoryLog, openLog } from '../../src/storage/log/index.ts'
import { openLmdbLog } from '../../src/storage/log/lmdb/index.ts'
import { startNode } from '../cli/nodes.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { scrape, valueIn } from './scrape.ts'

function createFixture() {
  vi.useFakeTimers({ toFake: ['performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const [registry, failpoints, directory] = [new Registry(), new FailpointRegistry(), temporaryDirectory()]
  const options = { name: 'log', observer: createMetrics({ registry }), failpoints }
  const value = (name: string) => valueIn(registry, `${name}{log="log"}`)
  const delay = (site: string, ms: number) => failpoints.arm(site, () => void vi.advanceTimersByTime(ms))
  return { registry, directory, options, value, delay }
}

/** Takes one second to open each file. */
const slowFileSystem: FileSystem = {
  ...nodeFileSystem,
  openSync(...args) {
    vi.advanceTimersByTime(1000)
    return nodeFileSystem.openSync(...args)
  },
}

async function secondsOf(work: () => unknown): Promise<number> {
  const startedAt = performance.now()
  await work()
  const seconds = (performance.now() - startedAt) / 1000
  expect(seconds).toBeGreaterThan(0)
  return seconds
}

function bytesOf(directory: string, pattern: RegExp): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  return names
    .filter((name) => pattern.test(name))
    .reduce((sum, name) => sum + statSync(join(directory, name)).size, 0)
}

const append = (...lengths: number[]) =>
  [{ kind: 'append', entries: lengths.map((length) => new Uint8Array(length)) }] as const

describe('recovery time covers the whole call', () => {
  test('of openLog', async () => {
    const { directory, options, value } = createFixture()
    openLog(directory, { create: true }).close()
    const seconds = await secondsOf(() => {
      const log = openLog(directory, { ...options, fileSystem: slowFileSystem })
      onTestFinished(() => log.close())
    })
    expect(await value('recovery_duration_seconds')).toBe(seconds)
  })

  test('of openLmdbLog', async () => {
    const { directory, options, value } = createFixture()
    // LMDB bypasses `FileSystem`, so make the creation of its data file take three seconds.
    const clock = vi.spyOn(performance, 'now')
    clock.mockImplementation(() => (existsSync(join(directory, 'data.mdb')) ? 3000 : 0))
    onTestFinished(() => clock.mockRestore())
    using _log = openLmdbLog(directory, { ...options, create: true })
    expect(await value('recovery_duration_seconds')).toBe(3)
  })

  test('of a key-value store', async () => {
    const { directory, options, value } = createFixture()
    await using machine = new FileStateMachine(directory, {
      ...options,
      create: true,
      fileSystem: slowFileSystem,
    })
    const seconds = await secondsOf(() => machine.start())
    expect(await value('state_recovery_duration_seconds')).toBe(seconds)
  })
})

describe.each([
  ['journal', openLog, /^(segment|value|reserve)-/],
  ['LMDB', openLmdbLog, /^data\.mdb$/],
])('a %s log', (_name, open, dataFiles) => {
  test('exports the latency, entries and bytes of its durable writes', async () => {
    const { registry, directory, options, value, delay } = createFixture()
    using log = open(directory, { ...options, create: true })
    delay('log.commit.after', 2000)
    log.writeSync(append(3, 4))
    await log.write(append(5))
    log.defer([{ kind: 'trim', upTo: 1 }])
    expect(() => log.writeSync([{ kind: 'replaceSuffix', from: 9, entries: [new Uint8Array(1)] }])).toThrow()
    vi.advanceTimersByTime(7000)
    expect(await value('oldest_deferred_age_seconds')).toBe(7)
    log.flushSync()
    log.flushSync()
    expect(Object.fromEntries(await scrape(registry))).toMatchObject({
      commit_duration_seconds_count: 3,
      commit_duration_seconds_sum: 6,
      'commit_duration_seconds_bucket{le="1"}': 0,
      'commit_duration_seconds_bucket{le="2.5"}': 3,
      'longest_commit_seconds{log="log"}': 2,
      'appended_entries_total{log="log"}': 3,
      'appended_bytes_total{log="log"}': 12,
      'first_index{log="log"}': 1,
      'next_index{log="log"}': 3,
      'last_failure_age_seconds{log="log",op="replace_suffix",reason="invalid"}': 9,
    })
    expect(await value('oldest_deferred_age_seconds')).toBeUndefined()
  })

  test('exports the size of its files, and the free space', async () => {
    const { directory, options, value } = createFixture()
    using log = open(directory, { ...options, create: true })
    log.writeSync(append(100_000))
    // Poll, because a journal allocates files in the background, and other programs use the disk.
    const errors = async () => {
      const { bavail, bsize } = statfsSync(directory)
      const free = (await value('filesystem_avail_bytes')) ?? 0
      return [
        Number(await value('size_bytes')) - bytesOf(directory, dataFiles),
        Math.abs(free / (bavail * bsize) - 1) > 0.01,
      ]
    }
    await expect.poll(errors, { timeout: 10_000 }).toStrictEqual([0, false])
  })
})

test.each([
  ['files', FileStateMachine, /(^|\/)(segment|checkpoint|reserve)-/],
  ['LMDB', LmdbStateMachine, /data\.mdb$/],
])('a node with a key-value store on %s exports its progress and size', async (_name, Machine, dataFiles) => {
  const registry = new Registry()
  const node = await startNode({ observer: createMetrics({ registry }), Machine })
  onTestFinished(() => node.close())
  await node.add(5)
  await node.takeSnapshot()
  await node.machine.checkpoint()
  expect(Object.fromEntries(await scrape(registry))).toMatchObject({
    'state_applied_index{log="log"}': 5,
    'state_durable_index{log="log"}': 5,
    'state_keys{log="log"}': 5,
    'state_used_bytes{log="log"}': node.machine.size().bytes,
    'state_quota_bytes{log="log"}': 0,
    'snapshots_total{log="log"}': 1,
  })
  const error = async () =>
    Number(await valueIn(registry, 'state_size_bytes{log="log"}')) -
    bytesOf(join(node.directory, 'state'), dataFiles)
  await expect.poll(error, { timeout: 10_000 }).toBe(0)
})

test('counters continue after a reopen, and are forgotten ten minutes after a close', async () => {
  const { options, value } = createFixture()
  for (const [closedMs, expected] of [
    [0, 1],
    [599_000, 2],
    [601_000, 1],
  ] as const) {
    vi.advanceTimersByTime(closedMs)
    expect(await value('appended_entries_total')).toBeUndefined()
    using log = new MemoryLog(options)
    log.writeSync(append(1))
    expect(await value('appended_entries_total')).toBe(expected)
  }
})
