import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openLog } from '../../src/api/holdfast.ts'
import { LmdbEnvironment, openLmdbLogIn } from '../../src/api/lmdb.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'
import { startNode } from './nodes.ts'

test.each([0, 10])('dump needs no table of terms in a log purged through %i', async (purged) => {
  const node = temporaryDirectory()
  const storage = RaftStorage.open(node, { create: true })
  // This many terms need a value file, which can be damaged on its own.
  const entries = Array.from(
    { length: 300 },
    (_, at) => ({ index: at + 1, term: at + 1, kind: 'noop', data: Buffer.of() }) as const,
  )
  storage.saveSync({ hardState: { currentTerm: 300, votedFor: 'a', commit: 300 }, entries })
  if (purged > 0) {
    storage.log.purge(await storage.snapshots.write({ index: purged, term: purged }, Buffer.from('state')))
    storage.saveSync({
      hardState: { currentTerm: 301, votedFor: 'a' },
      entries: [{ index: 301, term: 301, kind: 'noop', data: Buffer.of() }],
    })
  }
  const { lastLogId } = storage.log
  storage.close()
  const values = readdirSync(node).filter((name) => name.startsWith('value-'))
  expect(values).toHaveLength(1)
  for (const name of values) writeFileSync(join(node, name), 'damaged')

  const { code, stdout } = await run(['dump', node])
  expect(code).toBe(1)
  expect(stdout.match(/^index (\d+) {2}term \1 /gm)).toHaveLength(lastLogId.index - purged)
})

test('dump names the stores of a node that it leaves out', async () => {
  const { directory, add, takeSnapshot, close } = await startNode()
  await add(2)
  await takeSnapshot()
  await close()
  const [state, snapshots, nested] = [
    join(directory, 'state'),
    join(directory, 'snapshots'),
    join(directory, 'old'),
  ]
  openLog(nested, { create: true }).close()
  const warning = 'holdfast: warning: the output leaves out the'
  const ofSnapshots = `${warning} content of the snapshots in ${snapshots}. To keep it, copy their files\n`
  expect(await Promise.all([directory, state, snapshots].map((path) => run(['dump', path])))).toMatchObject([
    {
      code: 0,
      stderr:
        `${warning} logs in ${nested}. Run "dump" on that directory too\n` +
        `${warning} keys in ${state}. Run "dump" on that directory too\n${ofSnapshots}`,
    },
    { code: 0, stderr: '' },
    { code: 0, stderr: ofSnapshots },
  ])
})

test("dump names the application's databases in LMDB, which it leaves out", async () => {
  const directory = temporaryDirectory()
  const environment = LmdbEnvironment.open(directory, { create: true })
  environment.openDatabase('settings', { create: true })
  openLmdbLogIn(environment, 'orders', { create: true }).close()
  environment.close()
  expect(await run(['dump', directory])).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('not logs: "settings". '),
  })
})
