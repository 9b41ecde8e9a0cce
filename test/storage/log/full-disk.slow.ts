import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { LogOp } from '../../../src/api/holdfast.ts'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn, removeLmdbLog } from '../../../src/api/lmdb.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { errorOf } from '../../support/thrown-by.ts'
import { canMount, fillUp, mountTmpfs } from '../../support/tmpfs.ts'
import { type ChildRun, runChild } from './run-child.ts'

/** Returns a command prefix that limits the size of written files (RLIMIT_FSIZE). */
function underFileSizeLimit(kib: number): string[] {
  return ['bash', '-c', `ulimit -f ${kib}; exec "$@"`, 'bash']
}

function expectUsable({ status, stderr, messages }: ChildRun, entries: number): void {
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
  const [rejected, later] = messages
  expect(rejected).toMatchObject({ name: 'WriteFailedError', reason: 'no_space', inDoubt: false, audit: [] })
  expect(rejected.acked).toBeGreaterThan(0)
  expect(rejected.nextIndex).toBe(rejected.acked)
  const nextIndex = rejected.acked - 1 + 100 * entries
  expect(later).toEqual({ firstIndex: nextIndex - entries, nextIndex, audit: [] })
}

describe('on a full disk', () => {
  test.each([
    [1, 5000, 0],
    [20, 3000, 0],
    [3, 50_000, 0],
    [1, 5000, 64],
    [20, 3000, 1],
    [3, 50_000, 64],
  ])(
    'atomically rejects a batch of %i entries of %i bytes with %i writers, and accepts appends after a trim',
    (entries, bytes, writers) => {
      const directory = join(temporaryDirectory(), 'log')
      const run = runChild('fill', [directory, entries, bytes, writers].map(String), underFileSizeLimit(4096))
      expectUsable(run, entries)
    },
  )

  test.skipIf(!canMount())('stays usable on a full tmpfs (needs permission to mount)', () => {
    const directory = join(mountTmpfs(temporaryDirectory(), 4), 'log')
    expectUsable(runChild('fill', [directory, '7', '5000', '8']), 7)
  })

  test.skipIf(!canMount())('runs `holdfast verify` (needs permission to mount)', () => {
    const directory = join(mountTmpfs(temporaryDirectory(), 4), 'log')
    openLmdbLog(directory, { create: true }).close()
    fillUp(directory)
    const program = fileURLToPath(new URL('../../../dist/src/cli/main.js', import.meta.url))
    const { status, stderr } = spawnSync(process.execPath, [program, 'verify', directory], {
      encoding: 'utf8',
    })
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
  })
})

describe.skipIf(!canMount())(
  'logs that share an environment on a full disk (needs permission to mount)',
  () => {
    const append = (count: number, bytes: number): LogOp => ({
      kind: 'append',
      entries: Array(count).fill(new Uint8Array(bytes)),
    })
    const truncate: LogOp = { kind: 'replaceSuffix', from: 1, entries: [] }
    const vote: LogOp = { kind: 'setMeta', key: 'vote', value: new Uint8Array(10) }

    function openLogs(mebibytes: number) {
      const directory = join(mountTmpfs(temporaryDirectory(), mebibytes), 'logs')
      const environment = LmdbEnvironment.open(directory, { create: true })
      onTestFinished(() => environment.close())
      const open = (name: string) => openLmdbLogIn(environment, name, { create: true })
      return { directory, environment, open, a: open('a'), b: open('b') }
    }

    test('deletions leave room for a vote in the same group', async () => {
      const { directory, open, b } = openLogs(700)
      const logs = Array.from({ length: 40 }, (_, at) => open(`${at}`))
      for (const log of logs) while (log.nextIndex < 16) log.writeSync([append(1, 2 ** 20)])
      fillUp(directory)
      await Promise.all([...logs.map((log) => log.write([{ kind: 'trim', upTo: 16 }])), b.write([vote])])
    })

    test('a write that must delete many stale entries is not left in doubt', async () => {
      const { directory, a, b } = openLogs(24)
      while (a.nextIndex < 150_000) a.writeSync([append(1000, 1)])
      a.writeSync([truncate])
      fillUp(directory)
      const written = a.write([{ kind: 'compact', index: 150_000 }, append(1, 1)])
      await expect(written).rejects.toMatchObject({ reason: 'no_space', inDoubt: false })
      await b.write([vote])
    })

    test('a wrong estimate costs an error, and the logs reopen and vote on the full disk', () => {
      const { directory, environment, a } = openLogs(8)
      const database = environment.openDatabase('application', { create: true })
      a.writeSync([append(100, 1000)])
      fillUp(directory)
      const put = () => database?.put(Uint8Array.of(1), new Uint8Array(4_000_000))
      expect(errorOf(() => environment.transact(put))).toMatchObject({ reason: 'no_space', inDoubt: false })
      const wrong = { log: 'application', operation: 'put', bytes: 0, isSmall: true }
      expect(errorOf(() => environment.writeSync(wrong, put))).toMatchObject({ inDoubt: true })
      environment.close()
      using reopened = LmdbEnvironment.open(directory)
      const log = openLmdbLogIn(reopened, 'a')
      log.writeSync([vote])
      expect(log.read(0, 100)).toHaveLength(100)
    })

    test('removing a log frees space for the other', async () => {
      const { environment, a, b } = openLogs(8)
      expect(() => {
        for (;;) a.writeSync([append(20, 1000)])
      }).toThrow('full')
      a.close()
      removeLmdbLog(environment, 'a')
      for (let count = 0; count < 100; count++) await b.write([append(20, 1000)])
    })

    test('small appends and removals work once large values have used up the end of the file', async () => {
      const { environment, open, a, b } = openLogs(24)
      // Interleaved, so that removing one log leaves no two free pages side by side.
      const appendToBoth = () => Promise.allSettled([a, b].map((log) => log.write([append(1, 3000)])))
      while ((await appendToBoth()).some(({ status }) => status === 'fulfilled'));
      a.close()
      removeLmdbLog(environment, 'a')
      const fillEnd = () => {
        for (;;) b.writeSync([append(1, 20_000)])
      }
      expect(errorOf(fillEnd)).toMatchObject({ reason: 'no_space', inDoubt: false })
      b.close()
      removeLmdbLog(environment, 'b')
      const log = open('c')
      for (let count = 0; count < 100; count++) await log.write([append(20, 256)])
    })

    test.each([truncate, { kind: 'trim', upTo: 1e6 } as const])(
      '$kind frees space for the other log',
      async (op) => {
        const { a, b } = openLogs(8)
        expect(() => {
          for (;;) a.writeSync([append(20, 1000)])
        }).toThrow('full')
        await a.write([op])
        for (let count = 0; count < 100; count++) await b.write([append(20, 1000)])
      },
    )
  },
)
