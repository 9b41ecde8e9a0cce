/** Tests the order of the snapshot store's system calls and its handling of their failures. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { isStraceMissing, readCalls, type SystemCall, strace } from '../../support/strace.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type ChildResult, runToEnd } from './child.ts'
import { openStore, readAll } from './fixtures.ts'

const traced = 'write,pwrite64,writev,pwritev,fsync,fdatasync,rename,renameat,renameat2,unlink,rmdir,openat'

interface TracedRun extends ChildResult {
  readonly directory: string
  readonly calls: readonly SystemCall[]
}

function trace(count: number, bytes: number, inject: readonly string[] = []): TracedRun {
  const directory = join(temporaryDirectory(), 'snapshots')
  const recording = join(temporaryDirectory(), 'calls')
  // strace counts calls per thread, so use a single pool thread to make fault injection deterministic.
  const wrapper = ['env', 'UV_THREADPOOL_SIZE=1', ...strace(recording, traced, inject)]
  const run = runToEnd('write-snapshots', [directory, count, bytes], { wrapper })
  return { ...run, directory, calls: readCalls(recording) }
}

const isSync = ({ name }: SystemCall): boolean => name === 'fsync' || name === 'fdatasync'
const isRename = ({ name }: SystemCall): boolean => name.startsWith('rename')
const isWrite = ({ name }: SystemCall): boolean => name.includes('write')

/** Lists the write, sync and rename calls from the start of the first snapshot to its acknowledgment. */
function publicationSteps({ calls, directory }: TracedRun): string[] {
  const steps = calls.flatMap((call) => {
    if (isRename(call)) return ['rename']
    const target = /\\"(started|acked)\\"/.exec(call.args)?.[1] ?? classifyTarget(call, directory)
    if (target === undefined || !(isSync(call) || isWrite(call))) return []
    return [`${isSync(call) ? 'sync' : 'write'} ${target}`]
  })
  return steps.slice(steps.indexOf('write started'), steps.indexOf('write acked') + 1)
}

/** Returns `data`, `metadata`, `staging` or `store`, or `undefined` for a path outside the store. */
function classifyTarget({ path = '' }: SystemCall, directory: string): string | undefined {
  if (path === directory) return 'store'
  if (!path.startsWith(directory)) return undefined
  return path.endsWith('.staging') ? 'staging' : path.split('/').at(-1)
}

describe.skipIf(isStraceMissing)('system call order (needs strace)', () => {
  test('syncs the files and staging directory, renames, and syncs the parent before acknowledging', () => {
    const run = trace(1, 150_000)
    expect(run.status).toBe(0)
    expect(publicationSteps(run)).toStrictEqual([
      'write started',
      'write data',
      'write data',
      'sync data',
      'write metadata',
      'sync metadata',
      'sync staging',
      'rename',
      'sync store',
      'write acked',
    ])
  })

  test('syncs a large snapshot incrementally and again after the last write', () => {
    const { calls, directory, status } = trace(1, 3_000_000)
    expect(status).toBe(0)
    const dataCalls = calls.filter(
      (call) => classifyTarget(call, directory) === 'data' && (isSync(call) || isWrite(call)),
    )
    expect(dataCalls.filter(isSync).length).toBeGreaterThan(1)
    expect(dataCalls.findIndex(isSync)).toBeLessThan(dataCalls.findLastIndex(isWrite))
    expect(dataCalls.findLastIndex(isSync)).toBe(dataCalls.length - 1)
  })

  test('publishes with a single rename of the staging directory', () => {
    const { calls, messages, directory } = trace(1, 10)
    const id = messages.flatMap(({ acked }) => acked ?? [])[0] ?? ''
    const [renamed, ...more] = calls.filter(isRename)
    expect(more).toStrictEqual([])
    expect(renamed?.args).toContain(`${join(directory, id)}.staging"`)
    expect(renamed?.args).toContain(`${join(directory, id)}"`)
  })

  test('syncs the parent of a new store directory', () => {
    const { calls, directory } = trace(0, 0)
    const synced = calls.filter(isSync).map(({ path }) => path)
    expect(synced.at(-1)).toBe(join(directory, '..'))
  })

  test('open() syncs the directory before deleting leftover files', () => {
    const directory = temporaryDirectory()
    runToEnd('exit-unfinished', [directory])
    const recording = join(temporaryDirectory(), 'calls')
    runToEnd('write-snapshots', [directory, 0, 0], { wrapper: strace(recording, traced) })
    const steps = readCalls(recording)
      .filter((call) => (isSync(call) && call.path === directory) || /^(unlink|rmdir)/.test(call.name))
      .filter(({ path, args }) => path === directory || args.includes(directory))
      .map(({ name, result }) => `${name} ${result === '0' ? 'done' : ''}`.trim())
    expect(steps).toStrictEqual(['fsync done', 'unlink done', 'unlink', 'rmdir done'])
  })

  test('retain() renames and syncs before deleting any file', () => {
    const { calls, directory } = trace(3, 10)
    const from = calls.findIndex((call) => isRename(call) && call.args.includes('.removed'))
    const steps = calls
      .slice(from)
      .filter((call) => isSync(call) || isRename(call) || /^(unlink|rmdir)/.test(call.name))
      .map((call) => `${call.name} ${isSync(call) ? classifyTarget(call, directory) : ''}`.trim())
    expect(steps).toStrictEqual(['rename', 'fsync store', 'unlink', 'unlink', 'rmdir'])
  })
})

describe.skipIf(isStraceMissing)('system call failures (needs strace)', () => {
  /**
   * Sequence numbers of the second snapshot's fsync calls. Each snapshot makes four on the pool thread. The
   * three that `open()` makes on the main thread are counted separately.
   */
  const syncs = [
    ['data', 5],
    ['metadata', 6],
    ['staging directory', 7],
    ["store's directory", 8],
  ] as const

  test.each(syncs)(
    'a failed sync of the %s discards the snapshot without a retry, and the next snapshot succeeds',
    async (_, nth) => {
      const run = trace(3, 150_000, [`fsync:error=EIO:when=${nth}`])
      const injected = run.calls.findIndex(({ result }) => result.includes('INJECTED'))
      const failed = run.calls[injected]
      expect(failed?.path).toContain(run.directory)
      expect(run.messages.filter(({ failed: at }) => at !== undefined)).toStrictEqual([
        { failed: 2, name: 'WriteFailedError', reason: 'io', inDoubt: false, listed: [1] },
      ])
      if (failed?.path !== run.directory) {
        const again = run.calls
          .slice(injected + 1)
          .filter((call) => isSync(call) && call.path === failed?.path)
        expect(again).toStrictEqual([])
      }
      const store = openStore({ directory: run.directory })
      expect(store.list().map(({ index }) => index)).toStrictEqual([3, 1])
      expect(store.unusable()).toStrictEqual([])
      expect(compareBytes(await readAll(store, store.list()[0]?.id ?? ''), Buffer.alloc(150_000, 3))).toBe(0)
    },
  )

  test('durably rolls back a failed publication before deleting any file', () => {
    const { calls, directory } = trace(3, 10, ['fsync:error=EIO:when=8'])
    const after = calls.slice(calls.findIndex(({ result }) => result.includes('INJECTED')) + 1)
    const steps = after
      .filter((call) => isSync(call) || isRename(call) || /^(unlink|rmdir)/.test(call.name))
      .map((call) => `${call.name} ${isSync(call) ? classifyTarget(call, directory) : ''}`.trim())
    expect(steps.slice(0, 5)).toStrictEqual(['rename', 'fsync store', 'unlink', 'unlink', 'rmdir'])
  })

  test('a failed intermediate sync discards the snapshot without a retry', () => {
    // Each snapshot of this size takes five flushes, so the sixth is the second one's intermediate flush.
    const { messages, calls } = trace(2, 1_100_000, ['fsync:error=EIO:when=6'])
    expect(messages.filter(({ failed }) => failed !== undefined)).toStrictEqual([
      { failed: 2, name: 'WriteFailedError', reason: 'io', inDoubt: false, listed: [1] },
    ])
    const dataSyncs = calls.filter((call) => isSync(call) && call.path?.endsWith('/data'))
    expect(dataSyncs.map(({ name, result }) => [name, result.includes('INJECTED')])).toStrictEqual([
      ['fsync', false],
      ['fsync', false],
      ['fsync', true],
    ])
    expect(calls.filter(isRename)).toHaveLength(1)
  })

  test.each([
    ['rename', 2, 'EIO', 'io'],
    ['pwrite64', 4, 'ENOSPC', 'no_space'],
  ])(
    'a failure of %s call %i with %s discards the snapshot, and the next snapshot succeeds',
    (call, nth, errno, reason) => {
      const run = trace(3, 150_000, [`${call}:error=${errno}:when=${nth}`])
      expect(run.messages.filter(({ failed }) => failed !== undefined)).toStrictEqual([
        { failed: 2, name: 'WriteFailedError', reason, inDoubt: false, listed: [1] },
      ])
      expect(run.messages.at(-1)).toStrictEqual({ listed: [3, 1] })
    },
  )
})

describe('a full disk', () => {
  test('discards a snapshot that does not fit, and accepts a smaller one', () => {
    const directory = temporaryDirectory()
    // Simulate a full disk by limiting the file size (RLIMIT_FSIZE, in KiB).
    const wrapper = ['bash', '-c', 'ulimit -f 200; exec "$@"', 'bash']
    const { messages, status } = runToEnd('write-snapshots', [directory, 1, 1_000_000], { wrapper })
    expect(status).toBe(0)
    expect(messages).toMatchObject([
      { started: expect.any(String) },
      { failed: 1, name: 'WriteFailedError', reason: 'no_space', inDoubt: false, listed: [] },
      {},
      { listed: [] },
    ])
    const smaller = runToEnd('write-snapshots', [directory, 1, 100_000], { wrapper })
    expect(smaller.messages.at(-1)).toStrictEqual({ listed: [1] })
    const store = openStore({ directory })
    expect(store.list()).toHaveLength(1)
  })

  test('discards a large snapshot that does not fit', () => {
    const directory = temporaryDirectory()
    const wrapper = ['bash', '-c', 'ulimit -f 12000; exec "$@"', 'bash']
    const { messages, status } = runToEnd('write-snapshots', [directory, 1, 30_000_000], { wrapper })
    expect(status).toBe(0)
    expect(messages).toMatchObject([
      { started: expect.any(String) },
      { failed: 1, name: 'WriteFailedError', reason: 'no_space', inDoubt: false, listed: [] },
      {},
      { listed: [] },
    ])
    expect(readdirSync(directory)).toStrictEqual([])
  })
})
