/** A command that may not read a part of a node says so, and draws no conclusion from the rest. */
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readdirSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import { expect } from 'vitest'
import { openLog, SharedJournal } from '../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/api/kv.ts'
import { openLmdbLog } from '../../src/api/lmdb.ts'
import { RaftStorage } from '../../src/api/raft.ts'
import { pathsIn } from '../support/modes.ts'
import { testAsNobody } from '../support/test-as-nobody.ts'
import { run, worldReadableDirectory } from './command.ts'
import { stoppedNode } from './nodes.ts'

const asNobody = { isNobody: true }
const openToAll = (path: string) => execFileSync('chmod', ['-R', 'go+rX', path])

/** Takes all permissions away, so that the test also works if it cannot change its user. */
async function whileDenied<T>(path: string, work: () => Promise<T>): Promise<T> {
  const { mode } = statSync(path)
  chmodSync(path, 0)
  return await work().finally(() => chmodSync(path, mode))
}

const denialOf = (path: string) => ({
  code: 3,
  stderr: expect.stringContaining(`${path} belongs to user ${userInfo().username} and has mode 0000`),
})

function createLmdbLog(directory: string): void {
  using log = openLmdbLog(directory, { create: true })
  log.writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])
}

const nodes: [string, (directory: string) => unknown][] = [
  ['a node', (directory) => stoppedNode({ directory })],
  ['a node with LMDB state', (directory) => stoppedNode({ directory, Machine: LmdbStateMachine })],
  ['an LMDB log', createLmdbLog],
  [
    'an LMDB log that was copied without its lock file',
    (directory) => {
      createLmdbLog(directory)
      rmSync(join(directory, 'holdfast.lock'))
    },
  ],
  [
    'a shared journal',
    async (directory) => {
      using journal = SharedJournal.open(directory, { create: true })
      using storage = RaftStorage.openShared(journal, 'a', { create: true })
      const data = Buffer.alloc(10)
      await storage.save({
        hardState: { currentTerm: 1, votedFor: 1, commit: 1 },
        entries: [{ index: 1, term: 1, kind: 'command', data }],
      })
      await storage.compact({ index: 1, term: 1 }, data)
      await using machine = new FileStateMachine(storage)
      await machine.disk.open({ storeId: storage.logStore.id })
    },
  ],
]

testAsNobody.for(nodes)(
  'each unreadable part of %s is named with its owner, or is not needed (needs a world-readable checkout)',
  { timeout: 300_000 },
  async ([, create]) => {
    const directory = join(worldReadableDirectory(), 'node')
    await create(directory)
    openToAll(directory)
    const runAll = () =>
      Promise.all(['inspect', 'verify', 'dump'].map((command) => run([command, directory], asNobody)))
    const complete = await runAll()
    expect(complete.map(({ code }) => code)).toEqual([0, 0, 0])
    for (const name of ['', ...pathsIn(directory)]) {
      const path = join(directory, name)
      const results = await whileDenied(path, runAll)
      for (const [at, result] of results.entries())
        expect.soft(result, name).toMatchObject(result.code === 0 ? { ...complete[at] } : denialOf(path))
      // `verify` reads all data.
      if (!/reserve-|lock\.mdb/.test(name)) expect.soft(results[1]?.code, name).toBe(3)
    }
  },
)

testAsNobody(
  'a command names the directory that hides the store, also behind a link (needs a world-readable checkout)',
  async () => {
    const home = worldReadableDirectory()
    const [hidden, link] = [join(home, 'hidden'), join(home, 'link')]
    openLog(join(hidden, 'node'), { create: true }).close()
    symlinkSync(join(hidden, 'node'), link)
    await whileDenied(hidden, async () => {
      for (const command of ['init', 'verify'])
        for (const path of [join(hidden, 'node'), link])
          expect(await run([command, path], asNobody)).toMatchObject(denialOf(hidden))
    })
  },
)

testAsNobody(
  'init names the owner of a directory in which it cannot create (needs a world-readable checkout)',
  async () => {
    const home = worldReadableDirectory()
    chmodSync(home, 0o555)
    for (const path of [home, join(home, 'node')])
      expect(await run(['init', path], asNobody)).toMatchObject({
        code: 3,
        stderr: expect.stringMatching(`${home} belongs to user ${userInfo().username} .* Choose a directory`),
      })
    expect(readdirSync(home)).toEqual([])
  },
)

testAsNobody(
  'verify skips a directory of the system in a store, but no store of another user (needs privileges)',
  async ({ skip }) => {
    skip(process.getuid?.() !== 0)
    const home = worldReadableDirectory()
    const [mine, other] = [join(home, 'mine'), join(home, 'other')]
    openLog(mine, { create: true }).close()
    execFileSync('chown', ['-R', '65534', mine])
    mkdirSync(join(mine, '.Trashes'), 0o700)
    expect(await run(['verify', home], asNobody)).toMatchObject({ code: 0 })

    const denial = { code: 3, stderr: expect.stringMatching(/user root and has mode 0700.*sudo -u 'root'/) }
    openLog(other, { create: true }).close()
    expect(await run(['verify', home], asNobody)).toMatchObject(denial)
    mkdirSync(join(mine, 'snapshots'), 0o700)
    expect(await run(['verify', mine], asNobody)).toMatchObject(denial)
  },
)
