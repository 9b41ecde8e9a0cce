import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test } from 'vitest'
import { type LogOp, SharedJournal } from '../../../src/api/holdfast.ts'
import { LmdbStateMachine } from '../../../src/api/kv.ts'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn, removeLmdbLog } from '../../../src/api/lmdb.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { eventually } from '../../support/eventually.ts'
import { openFiles } from '../../support/open-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { errorOf } from '../../support/thrown-by.ts'
import { canMount, fillUp, mountTmpfs, takeInodes } from '../../support/tmpfs.ts'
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

test.skipIf(!canMount())(
  'without inodes, 200 groups compact or are refused, and vote after each restart (needs permission to mount)',
  async () => {
    const volume = mountTmpfs(temporaryDirectory(), 64)
    const compact = (paxos: PaxosStorage<unknown>, index: number, bytes: number) =>
      paxos.batch(() =>
        paxos.writeAtomically([
          { kind: 'setDecidedIdx', index },
          { kind: 'setSnapshot', snapshot: Buffer.alloc(bytes, index) },
          { kind: 'setCompactedIdx', index },
          { kind: 'trim', upTo: index },
        ]),
      )
    for (let round = 1; round <= 4; round++) {
      using journal = SharedJournal.open(join(volume, 'node'), { create: true })
      const raft = RaftStorage.openShared(journal, 'raft', { create: true })
      const groups = Array.from({ length: 200 }, (_, at) =>
        PaxosStorage.openShared(journal, `${at}`, { create: true }),
      )
      if (round > 1) takeInodes(volume)
      // After the first round, half of the snapshots grow, and so need a new file. They come first, because the
      // others free the inodes of their old files.
      const grows = (at: number): boolean => round > 1 && at < 100
      const compactions = groups.map((paxos, at) => compact(paxos, round, grows(at) ? 6000 : 5000))
      const vote = raft.save({ hardState: { currentTerm: round, votedFor: 1 } })
      const refusal = { status: 'rejected', reason: { reason: 'no_space', inDoubt: false } }
      expect(await Promise.allSettled([vote, ...compactions])).toMatchObject([
        { status: 'fulfilled' },
        ...groups.map((_, at) => (grows(at) ? refusal : { status: 'fulfilled' })),
      ])
      journal.close()
      // A deleted file keeps its inode, and the volume busy, until the background work has closed it.
      await eventually(() => expect(openFiles().filter((path) => path.startsWith(volume))).toEqual([]))
    }
  },
)

describe.skipIf(!canMount())(
  'logs that share an environment on a full disk (needs permission to mount)',
  () => {
    const append = (count: number, bytes: number): LogOp => ({
      kind: 'append',
      entries: Array(count).fill(new Uint8Array(bytes)),
    })
    const truncate: LogOp = { kind: 'replaceSuffix', from: 1, entries: [] }
    const vote: LogOp = { kind: 'setMeta', key: 'vote', value: new Uint8Array(10) }

    function untilRefused(write: (count: number) => void): void {
      const repeat = (): never => {
        for (let count = 0; ; count++) write(count)
      }
      expect(errorOf(repeat)).toMatchObject({ reason: 'no_space', inDoubt: false })
    }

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

    test('a write that must delete many stale entries does so in steps that fit', async () => {
      const { directory, a, b } = openLogs(24)
      while (a.nextIndex < 150_000) a.writeSync([append(1000, 1)])
      a.writeSync([truncate])
      fillUp(directory)
      await a.write([{ kind: 'setCompactedIndex', index: 150_000 }, append(1, 1)])
      await b.write([vote])
      expect(Array.from(a.entries(), ({ index }) => index)).toEqual([0, 150_000])
    })

    test('every log can cast its first vote, whatever metadata the others have added', async () => {
      const { open, a, b } = openLogs(24)
      const logs = Array.from({ length: 600 }, (_, at) => open(`${at}`))
      // The vote does not fit into the only page of such a log.
      await Promise.all(logs.map((log) => log.write([append(3, 1290)])))
      untilRefused(() => a.writeSync([append(1, 100_000)]))
      untilRefused(() => a.writeSync([append(1, 1000)]))
      for (const bytes of [4000, 300])
        untilRefused((count) =>
          b.defer([{ kind: 'setMeta', key: `${bytes} ${count}`, value: new Uint8Array(bytes) }]),
        )
      for (let round = 0; round < 2; round++)
        await Promise.all(logs.map((log) => log.write([{ ...vote, value: new Uint8Array(200).fill(round) }])))
    })

    test('votes and trims still work after the logs have used up the space for first votes', async () => {
      const { open, a } = openLogs(16)
      const logs = Array.from({ length: 300 }, (_, at) => open(`${at}`))
      await Promise.all(logs.map((log) => log.write([vote])))
      untilRefused(() => a.writeSync([append(1, 3000)]))
      untilRefused((count) => {
        for (const log of logs)
          log.writeSync([{ kind: 'setMeta', key: `${count}`, value: new Uint8Array(320) }])
      })
      await Promise.all(logs.map((log) => log.write([{ ...vote, value: new Uint8Array(45) }])))
      await a.write([{ kind: 'trim', upTo: a.nextIndex }])
      await a.write([append(100, 3000)])
    })

    test('a value that shrinks from a large size is written at once, so that no vote has to carry it', () => {
      const { a } = openLogs(8)
      a.writeSync([{ kind: 'setMeta', key: 'snapshot', value: new Uint8Array(100_000) }])
      a.defer([{ kind: 'setMeta', key: 'snapshot', value: new Uint8Array(1) }])
      expect(a.stats().deferredOps).toBe(0)
    })

    test('a key-value store can delete its keys, and then use their space again', async () => {
      const volume = mountTmpfs(temporaryDirectory(), 16)
      await using store = new LmdbStateMachine(join(volume, 'state'), { create: true })
      await store.start()
      const write = async (kind: 'put' | 'delete', batch: number): Promise<void> => {
        const keys = Array.from({ length: 20 }, (_, at) => Buffer.from(`${batch} ${at}`))
        await store.execute(
          keys.map((key) => (kind === 'put' ? { kind, key, value: new Uint8Array(3000) } : { kind, key })),
        )
        await store.flush()
      }
      for (let batch = 0; batch < 100; batch++) await write('put', batch)
      fillUp(volume)
      for (let batch = 0; batch < 100; batch++) await write('delete', batch)
      for (let batch = 0; batch < 50; batch++) await write('put', batch)
    })

    test('entries of any size keep reusing scattered pages', async () => {
      const { environment, a, b } = openLogs(64)
      const appendToBoth = () => Promise.allSettled([a, b].map((log) => log.write([append(1, 3000)])))
      while ((await appendToBoth()).some(({ status }) => status === 'fulfilled'));
      a.close()
      removeLmdbLog(environment, 'a')
      // Twenty times the free space, of which no two pages are adjacent.
      for (let round = 0; round < 40; round++)
        for (const op of [
          append(1, 8 * 2 ** 20),
          append(16, 256 * 1024),
          append(1000, 1000),
          append(1, 5000),
        ]) {
          const from = b.nextIndex
          await b.write([op])
          await b.write([{ kind: 'replaceSuffix', from, entries: [] }, vote])
        }
    })

    test('a large log can be removed, and created again', () => {
      const { environment, open, a } = openLogs(256)
      untilRefused(() => a.writeSync([append(4, 2 ** 20)]))
      untilRefused(() => a.writeSync([append(1, 3000)]))
      a.close()
      removeLmdbLog(environment, 'a')
      open('a').writeSync([append(100, 2 ** 20)])
    })

    test('a refused transaction of the application makes room for its next attempt', () => {
      const { environment, a } = openLogs(8)
      const database = environment.openDatabase('application', { create: true })
      untilRefused(() => a.writeSync([append(1, 3000)]))
      a.writeSync([{ kind: 'trim', upTo: a.nextIndex }])
      const put = () =>
        environment.transact(() => {
          for (let key = 0; key < 100; key++) database?.put(Uint8Array.of(key), new Uint8Array(3000))
        })
      expect(errorOf(put)).toMatchObject({ reason: 'no_space', inDoubt: false })
      put()
    })

    test('a wrong estimate costs an error, and the logs reopen and vote on the full disk', () => {
      const { directory, environment, a } = openLogs(8)
      const database = environment.openDatabase('application', { create: true })
      a.writeSync([append(100, 1000)])
      fillUp(directory)
      const put = () => database?.put(Uint8Array.of(1), new Uint8Array(4_000_000))
      expect(errorOf(() => environment.transact(put))).toMatchObject({ reason: 'no_space', inDoubt: false })
      const wrong = { log: 'application', operation: 'put' }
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
