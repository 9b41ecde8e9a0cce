/** Follows the procedure of docs/applying.md for a log that has filled its volume. */
import { execSync } from 'node:child_process'
import { rmSync, statfsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { SharedJournal } from '../../../src/api/holdfast.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { read } from '../../support/document-examples.ts'
import { eventually } from '../../support/eventually.ts'
import { openFiles } from '../../support/open-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { canMount, mountTmpfs } from '../../support/tmpfs.ts'

const mebibyte = 2 ** 20
/** The size of the states of all groups together. */
const stateBytes = 16 * mebibyte
/** What the guide recommends. */
const ballastBytes = stateBytes + 16 * mebibyte

function createBallast(path: string) {
  const [command = ''] = /^head .*ballast.*$/m.exec(read('docs/applying.md')) ?? []
  // Flushing all file systems would slow down the other tests.
  execSync(command.replace(/\d+/, `${ballastBytes}`).replace('/data/ballast', path).replace('&& sync', ''))
  expect(statSync(path).size).toBe(ballastBytes)
}

function open(directory: string, groupCount: number) {
  if (groupCount === 1) {
    const storage = RaftStorage.open(directory, { create: true })
    return { groups: [storage], [Symbol.dispose]: () => storage.close() }
  }
  const journal = SharedJournal.open(directory, { create: true })
  const groups = Array.from({ length: groupCount }, (_, at) =>
    RaftStorage.openShared(journal, `group-${at}`, { create: true }),
  )
  return { groups, [Symbol.dispose]: () => journal.close() }
}

function append(storage: RaftStorage) {
  const index = storage.log.lastIndex + 1
  const entries = [{ index, term: 1, kind: 'command', data: Buffer.alloc(32 * 1024, index) }] as const
  return storage.save({ hardState: { currentTerm: 1, votedFor: 1, commit: index }, entries })
}

async function fill(groups: readonly RaftStorage[]) {
  for (;;) for (const storage of groups) await append(storage)
}

test.skipIf(!canMount()).for([1, 200])(
  'a ballast file lets %i groups compact on a full volume, twice (needs permission to mount)',
  async (groupCount) => {
    const volume = mountTmpfs(temporaryDirectory(), 160)
    const [ballast, directory] = [join(volume, 'ballast'), join(volume, 'node')]
    const state = Buffer.alloc(Math.floor(stateBytes / groupCount), 1)
    createBallast(ballast)

    for (let round = 0; round < 2; round++) {
      {
        using node = open(directory, groupCount)
        await expect(fill(node.groups)).rejects.toMatchObject({ reason: 'no_space' })
      }
      using node = open(directory, groupCount)
      const [first] = node.groups as [RaftStorage]
      const tooLarge = first.compact(first.log.lastLogId, Buffer.alloc(stateBytes))
      await expect(tooLarge).rejects.toMatchObject({ reason: 'no_space' })

      rmSync(ballast)
      for (const storage of node.groups) {
        await storage.recover()
        await storage.compact(storage.log.lastLogId, state, { keepPrevious: false })
        expect(storage.snapshots.list()).toHaveLength(1)
      }
      for (const storage of node.groups) await append(storage)
      await eventually(() => {
        const { bavail, bsize } = statfsSync(volume)
        expect(bavail * bsize).toBeGreaterThan(ballastBytes + 16 * mebibyte)
      })
      createBallast(ballast)
    }
    // The volume cannot be unmounted until the background work has closed its files.
    await eventually(() => expect(openFiles().filter((path) => path.startsWith(volume))).toEqual([]))
  },
)
