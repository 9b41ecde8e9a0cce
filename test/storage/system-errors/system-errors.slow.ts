/** Has the kernel fail real system calls, because only then is an error what Node.js and the addons make of it. */
import { once } from 'node:events'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, expect, onTestFinished, test } from 'vitest'
import { failureReasons } from '../../../src/base/index.ts'
import { prepareProgram } from '../../support/program.ts'
import { casesToRun } from '../../support/repetitions.ts'
import { isStraceMissing, strace } from '../../support/strace.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

async function run(scenario: string, prefix: (home: string) => readonly string[]) {
  const [program, home] = [await prepareProgram(['test/storage/system-errors/worker.ts']), fastDirectory()]
  const child = program.spawn([scenario, home], ['env', 'UV_THREADPOOL_SIZE=1', ...prefix(home)])
  onTestFinished(() => void child.kill('SIGKILL'))
  const [output, stderr] = await Promise.all([
    text(child.stdio[3] as Readable),
    text(child.stderr as Readable),
    once(child, 'close'),
  ])
  expect(output, stderr).not.toBe('')
  return JSON.parse(output) as { result: unknown; reported: string[] }
}

/** Fails the calls from the one with the number `from` on. */
function failing(calls: string, errno: string, from: number): string[] {
  return strace('/dev/null', calls, [`${calls}:error=${errno}:when=${from}+`])
}

const reasons = {
  ENOSPC: 'no_space',
  EDQUOT: 'no_space',
  EFBIG: 'no_space',
  EMFILE: 'no_descriptors',
  ENFILE: 'no_descriptors',
  ENOMEM: 'map_full',
  EIO: 'io',
  EROFS: 'read_only',
  EACCES: 'read_only',
  EPERM: 'read_only',
  ENOENT: 'missing',
  // Like EDQUOT, these have no name in Node.js.
  ESTALE: 'other',
  EUCLEAN: 'other',
}

test('every reason that can come from a system call has an errno here', () => {
  const ours = ['corrupt', 'poisoned', 'invalid', 'locked', 'injected']
  expect(new Set([...Object.values(reasons), ...ours])).toEqual(new Set(failureReasons))
})

/** Each of these has the same reason as another errno. */
const repetitions = ['EFBIG', 'ENFILE', 'EROFS', 'EPERM', 'EUCLEAN']
const errnos = casesToRun(Object.entries(reasons), ([errno]) => repetitions.includes(errno))

describe.skipIf(isStraceMissing)('with real errors (needs strace)', () => {
  test.each(errnos)('%s has the reason %s in every store', async (errno, reason) => {
    const { result, reported } = await run('writes', () => failing('pwrite64', errno, 2000))
    const [rejected, inDoubt] = ['', ' in doubt'].map((doubt) => `HOLDFAST_WRITE_FAILED ${reason}${doubt}`)
    expect(result).toEqual({
      allocating: rejected,
      blocking: inDoubt,
      asynchronous: inDoubt,
      lmdb: inDoubt,
      snapshots: rejected,
      files: inDoubt,
    })
    for (const store of Object.keys(result as object))
      expect(
        reported.filter((line) => line.startsWith(`${store} `) && line.endsWith(` ${reason}`)),
      ).not.toEqual([])
  })

  test.each(['ENOSPC', 'EDQUOT', 'EFBIG'])(
    'LMDB still votes if %s keeps its file from growing',
    async (errno) => {
      const { result } = await run('growth', (home) => [
        ...failing('write', errno, 40),
        '-P',
        join(home, 'lmdb/data.mdb'),
      ])
      expect(result).toEqual(['HOLDFAST_WRITE_FAILED no_space', 'ok'])
    },
  )

  test.each(['ENOLCK', 'EOPNOTSUPP'])('%s means that the file system has no locks', async (errno) => {
    const { result } = await run('locks', (home) => [
      ...failing('fcntl', errno, 1),
      '-P',
      join(home, 'log/holdfast.lock'),
    ])
    expect(result).toEqual(['HOLDFAST_FEATURE_DISABLED other', 'ok'])
  })

  test('a failed fsync is reported although no call fails', async () => {
    const { result, reported } = await run('flushes', () => failing('fsync', 'EIO', 200))
    expect(result).toBe('ok')
    expect(new Set(reported)).toEqual(
      new Set(['journal', 'lmdb', 'state'].map((store) => `${store} record_durable_end io`)),
    )
  })
})

test.runIf(process.platform === 'linux')(
  'none of 200 busy journals is poisoned under a limit of 1,024 descriptors',
  async () => {
    const { result } = await run('descriptors', () => ['bash', '-c', 'ulimit -n 1024; exec "$@"', 'bash'])
    expect(result).toEqual({ outcomes: ['HOLDFAST_WRITE_FAILED no_descriptors', 'ok'], poisoned: 0 })
  },
)
