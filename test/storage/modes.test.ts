/** Whatever a store creates is private to its user, even if the umask would allow more. */
import { chmodSync, mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import {
  type LogStore,
  nodeFileSystem,
  openLog,
  openSharedLog,
  SharedJournal,
} from '../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/api/kv.ts'
import { openLmdbLog } from '../../src/api/lmdb.ts'
import { RaftStorage, SnapshotStore } from '../../src/api/raft.ts'
import { LmdbView } from '../../src/storage/lmdb/index.ts'
import { run } from '../cli/command.ts'
import { findExposed, modeOf, pathsIn, useUmask } from '../support/modes.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** Uses a store in `directory`, and calls `check` whenever it may have new files. */
type Use = (directory: string, check: () => void) => Promise<void>
type Machine = typeof FileStateMachine | typeof LmdbStateMachine

const options = { create: true, segmentBytes: 32_768 }
const data = Buffer.alloc(5000, 'secret')

/** Fills and trims enough segments to recycle some. */
async function useLog(log: LogStore, check: () => void): Promise<void> {
  for (let round = 0; round < 12; round++) {
    await log.write([
      { kind: 'trim', upTo: log.nextIndex },
      { kind: 'append', entries: [data, data, data] },
      { kind: 'setMeta', key: 'large', value: data },
    ])
    check()
  }
  log.close()
}

async function useRaft(storage: RaftStorage, check: () => void): Promise<void> {
  await storage.save({
    hardState: { currentTerm: 1, votedFor: 1 },
    entries: [{ index: 1, term: 1, kind: 'command', data }],
  })
  await storage.compact({ index: 1, term: 1 }, data)
  check()
  using leader = SnapshotStore.open(temporaryDirectory())
  async function* transfer() {
    yield data
    check()
  }
  await storage.installSnapshot(await leader.write({ index: 9, term: 1 }, data), transfer())
  storage.close()
}

async function useState(Machine: Machine, directory: string, check: () => void): Promise<void> {
  await using machine = new Machine(directory, { create: true })
  await machine.start()
  await machine.execute([{ kind: 'put', key: Buffer.from('key'), value: data }])
  await machine.checkpoint()
  check()
  await machine.reset()
}

const group =
  (use: (storage: RaftStorage, check: () => void) => Promise<void>): Use =>
  async (directory, check) => {
    using journal = SharedJournal.open(directory, options)
    // The first group creates the directory `groups`, and the second finds it.
    for (const name of ['a', 'b']) await use(RaftStorage.openShared(journal, name, { create: true }), check)
  }

/** The last item has names that the use must have created. */
const stores: [string, Use, RegExp[]][] = [
  [
    'a log',
    (directory, check) => useLog(openLog(directory, options), check),
    [/^value-/, /^reserve-/, /^segment-0+5$/],
  ],
  [
    'an LMDB log',
    (directory, check) => useLog(openLmdbLog(directory, { create: true }), check),
    [/^data\.mdb/, /^lock\.mdb/],
  ],
  [
    'a shared journal',
    async (directory, check) => {
      using journal = SharedJournal.open(directory, options)
      await useLog(openSharedLog(journal, 'a', { create: true }), check)
    },
    [/^segment-0+5$/],
  ],
  [
    'Raft storage',
    (directory, check) => useRaft(RaftStorage.open(directory, options), check),
    [/^snapshots.*metadata$/],
  ],
  ['the snapshots of groups', group(useRaft), [/^groups.*snapshots.*data$/]],
  ...[FileStateMachine, LmdbStateMachine].flatMap((Machine): [string, Use, RegExp[]][] => {
    const names = Machine === FileStateMachine ? [/checkpoint-/] : [/CURRENT$/, /gen-0+2.data\.mdb$/]
    return [
      [`a ${Machine.name}`, (directory, check) => useState(Machine, directory, check), names],
      [
        `the ${Machine.name} of groups`,
        group((storage, check) => useState(Machine, storage.stateDirectory, check)),
        names,
      ],
    ]
  }),
  [
    'holdfast init',
    async (directory) => expect(await run(['init', directory])).toMatchObject({ code: 0 }),
    [/^holdfast\.lock$/],
  ],
]

describe.each(stores)('%s', (_name, use, expectedNames) => {
  async function expectPrivateContent(directory: string): Promise<void> {
    const seen = new Set<string>()
    const check = (): void => {
      expect(findExposed(directory)).toEqual([])
      for (const path of pathsIn(directory)) seen.add(path)
    }
    await use(directory, check)
    check()
    expect([...seen]).toEqual(
      expect.arrayContaining(expectedNames.map((name) => expect.stringMatching(name))),
    )
  }

  test('is private, but its new parents are not', async () => {
    useUmask(0)
    const top = join(temporaryDirectory(), 'top')
    await expectPrivateContent(join(top, 'parent', 'store'))
    expect(['', 'parent', 'parent/store'].map((path) => modeOf(join(top, path)))).toEqual([
      '777',
      '777',
      '700',
    ])
  })

  test('is private in an open directory, which keeps its mode', async () => {
    useUmask(0)
    const directory = join(temporaryDirectory(), 'mount')
    mkdirSync(directory, 0o755)
    await expectPrivateContent(directory)
    expect(modeOf(directory)).toBe('755')
  })
})

test.each([openLog, openLmdbLog])('the files that exist keep their modes (%#)', async (open) => {
  useUmask(0)
  const directory = temporaryDirectory()
  open(directory, { create: true }).close()
  // Each open replaces LMDB's table of readers.
  const paths = readdirSync(directory).flatMap((name) => (name === 'lock.mdb' ? [] : join(directory, name)))
  for (const path of paths) chmodSync(path, 0o640)
  using log = open(directory)
  await log.write([{ kind: 'append', entries: [data] }])
  expect(new Set(paths.map(modeOf))).toEqual(new Set(['640']))
})

test('the temporary copy of an LMDB file is private', () => {
  useUmask(0)
  const [directory, temporary] = [temporaryDirectory(), temporaryDirectory()]
  openLmdbLog(directory, { create: true }).close()
  vi.stubEnv('TMPDIR', temporary)
  onTestFinished(() => void vi.unstubAllEnvs())
  // The copy is deleted as soon as it is open, so look at it while it is written.
  const { openSync } = nodeFileSystem
  const modes = new Map<string, string>()
  using _ = vi.spyOn(nodeFileSystem, 'openSync').mockImplementation((path, mode) => {
    const file = openSync(path, mode)
    for (const name of pathsIn(temporary)) modes.set(name, modeOf(join(temporary, name)))
    return file
  })
  LmdbView.open(directory).close()
  expect([...modes.values()]).toEqual(['700', '600'])
})
