import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { isStraceMissing, readCalls, type SystemCall, strace } from '../../support/strace.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type ChildRun, runChild } from './run-child.ts'

const dataCalls = 'write,pwrite64,writev,pwritev,pwritev2,fsync,fdatasync,msync,ftruncate,openat'

interface Traced extends ChildRun {
  readonly directory: string
  readonly calls: readonly SystemCall[]
}

function trace(child: string, args: readonly string[], inject: readonly string[] = []): Traced {
  const directory = temporaryDirectory()
  const recording = join(temporaryDirectory(), 'calls')
  const run = runChild(child, [join(directory, 'log'), ...args], strace(recording, dataCalls, inject))
  return { ...run, directory, calls: readCalls(recording) }
}

const isDataFileCall = (call: SystemCall): boolean => call.path?.endsWith('/log/data.mdb') ?? false

/** Groups the calls on the data file by commit, using the child's `begin` and `acked` messages. */
function callsByCommit(calls: readonly SystemCall[]): SystemCall[][] {
  const commits: SystemCall[][] = []
  let commit: SystemCall[] | undefined
  for (const call of calls) {
    if (call.name === 'write' && call.args.includes('begin')) commit = []
    else if (call.name === 'write' && call.args.includes('acked')) {
      if (commit) commits.push(commit)
      commit = undefined
    } else if (isDataFileCall(call)) commit?.push(call)
  }
  return commits
}

/** Returns the descriptors of the data file that were opened with O_DSYNC. */
function syncedDescriptors(calls: readonly SystemCall[]): string[] {
  return calls
    .filter(({ name, args }) => name === 'openat' && args.includes('data.mdb') && args.includes('O_DSYNC'))
    .map(({ result }) => /^\d+/.exec(result)?.[0] ?? '')
}

describe.skipIf(isStraceMissing)('system calls of an append (needs strace)', () => {
  test('writes the pages, calls fdatasync once, then writes the meta page with O_DSYNC', () => {
    const { calls, status } = trace('append', ['10', '100'])
    expect(status).toBe(0)
    const commits = callsByCommit(calls)
    expect(commits).toHaveLength(10)
    // Earlier ones belonged to the staging file, and their numbers have been reused.
    const synced = syncedDescriptors(calls).slice(-1)
    for (const commit of commits) {
      const shape = commit.map(({ name, args }) => {
        const descriptor = /^\d+/.exec(args)?.[0] ?? ''
        return name === 'fdatasync' ? 'sync' : synced.includes(descriptor) ? 'synced meta' : 'page'
      })
      const pages = shape.slice(0, -2)
      expect(pages.length).toBeGreaterThan(0)
      expect(new Set(pages)).toEqual(new Set(['page']))
      expect(shape.slice(-2)).toEqual(['sync', 'synced meta'])
    }
  })

  test('flushes a new data file, renames it, then flushes its directory', () => {
    const directory = temporaryDirectory()
    const recording = join(temporaryDirectory(), 'calls')
    runChild(
      'append',
      [join(directory, 'log'), '0', '1'],
      strace(recording, 'fsync,rename,renameat,renameat2'),
    )
    const calls = readCalls(recording)
    const renamed = calls.findIndex(
      ({ name, args }) => name.startsWith('rename') && args.includes('data.mdb'),
    )
    const syncedPath = (call: SystemCall): string => call.path ?? ''
    expect(calls.slice(0, renamed).map(syncedPath)).toContainEqual(
      expect.stringMatching(/staging\/data\.mdb$/),
    )
    expect(calls.slice(renamed + 1).map(syncedPath)).toContainEqual(expect.stringMatching(/\/log$/))
    // The directory is new, so its parent must be flushed too.
    expect(calls.map(syncedPath)).toContainEqual(directory)
  })
})

describe.skipIf(isStraceMissing)('system calls of an open (needs strace)', () => {
  test('makes the data of the previous owner durable before exposing it', () => {
    const { calls, messages } = traceOpen()
    expect(messages).toEqual([{ opened: 3 }])
    const reported = calls.findIndex(({ name, args }) => name === 'write' && args.includes('opened'))
    const before = calls.slice(0, reported)
    expect(before.some(({ name, path }) => name === 'fsync' && path?.endsWith('/log'))).toBe(true)
    const synced = before.findIndex((call) => call.name === 'fdatasync' && isDataFileCall(call))
    const meta = before.findIndex(({ name, args }) => name === 'pwrite64' && /, 128, \d+$/.test(args))
    expect(synced).toBeGreaterThan(0)
    expect(meta).toBeGreaterThan(synced)
  })

  test('exposes no data if the initial flush fails, and retries on the next open', () => {
    const found = traceOpen('fdatasync:error=EIO:when=1')
    expect(found.messages).toEqual([])
    expect(found.stderr).toMatch(/WriteFailedError/)
    expect(traceOpen(undefined, found.directory).messages).toEqual([{ opened: 3 }])
  })
})

/** Traces a child that opens the log in `directory`. A missing log is first created with three entries. */
function traceOpen(inject?: string, directory: string = temporaryDirectory()): Traced {
  const log = join(directory, 'log')
  if (!existsSync(log)) runChild('append', [log, '3', '100'])
  const recording = join(temporaryDirectory(), 'calls')
  const run = runChild('open', [log], strace(recording, dataCalls, inject === undefined ? [] : [inject]))
  return { ...run, directory, calls: readCalls(recording) }
}

/** The calls to fail during the third of six appends, with their error codes. */
const failures = [
  ['fdatasync', 'EIO'],
  ['meta', 'ENOSPC'],
] as const

describe.skipIf(isStraceMissing)('failing system calls (needs strace)', () => {
  test.each(failures)(
    'poisons the store without retrying or losing acknowledged data when %s fails with %s',
    (which, errno) => {
      const inject = injectionInto(2, which, errno)
      const { messages, calls, status } = trace('append', ['6', '3000'], [inject])
      expect(status).toBe(0)
      expect(messages.filter((line) => 'acked' in line).map((line) => line.acked)).toEqual([0, 1])
      const failed = messages.filter((line) => 'failed' in line)
      expect(failed[0]).toMatchObject({
        failed: 2,
        name: 'WriteFailedError',
        inDoubt: true,
        next: 'PoisonedError',
      })
      expect(failed[0].reason).toBe(errno === 'EIO' ? 'io' : 'no_space')
      expect(failed.slice(1)).toHaveLength(3)
      for (const line of failed.slice(1)) {
        expect(line).toMatchObject({ name: 'PoisonedError', reason: 'poisoned', read: 'PoisonedError' })
      }
      const injected = calls.findIndex(({ result }) => result.includes('INJECTED'))
      // Stop at the reopen, which performs its own commit.
      const isOpen = ({ name, args }: SystemCall): boolean => name === 'openat' && args.includes('/log"')
      const reopened = calls.findIndex((call, at) => at > injected && isOpen(call))
      const afterwards = calls.slice(injected + 1, reopened).filter(isDataFileCall)
      expect(afterwards.filter(({ name }) => name === 'fdatasync')).toEqual([])
      expect(messages.at(-1)).toEqual({ reopened: 2, first: [0, 1], audit: [] })
    },
  )
})

/** Returns the strace injection that fails one call of a commit. A fault-free run provides its ordinal. */
function injectionInto(commit: number, which: 'fdatasync' | 'meta', errno: string): string {
  const { calls } = trace('append', ['6', '3000'])
  const synced = syncedDescriptors(calls)
  const isMeta = ({ args }: SystemCall): boolean => synced.includes(/^\d+/.exec(args)?.[0] ?? '')
  const wanted = callsByCommit(calls)[commit]?.find((call) =>
    which === 'fdatasync' ? call.name === 'fdatasync' : call.name !== 'fdatasync' && isMeta(call),
  )
  if (wanted === undefined) throw new Error(`No ${which} call found in commit ${commit}`)
  const nth = calls.filter(({ name }) => name === wanted.name).indexOf(wanted) + 1
  return `${wanted.name}:error=${errno}:when=${nth}`
}
