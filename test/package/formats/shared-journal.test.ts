/** Reads the shared journals that each release has recorded with `record-shared-journal.ts` and `record-group.ts`. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { listSharedLogs, openSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const fixtures = 'test/package/formats/shared-journals'
const groupFixtures = 'test/package/formats/groups'
const text = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString()

function openFixture(path: string): SharedJournal {
  const directory = temporaryDirectory()
  const files: [string, string][] = JSON.parse(String(gunzipSync(readFileSync(path))))
  for (const [name, content] of files) {
    mkdirSync(dirname(join(directory, name)), { recursive: true })
    writeFileSync(join(directory, name), content, 'base64')
  }
  return SharedJournal.open(directory)
}

test.each(readdirSync(groupFixtures))('recovers the group of %s from its snapshot', async (fixture) => {
  using journal = openFixture(join(groupFixtures, fixture))
  const storage = RaftStorage.openShared(journal, 'group')
  const { snapshot } = await storage.recover()
  expect([snapshot?.membership, snapshot?.control].map(text)).toEqual(['members', 'control'])
  expect(text(await buffer(storage.snapshots.open(snapshot?.id ?? '')))).toBe(storage.logStore.id)
  expect(storage.snapshots.logIds()).toEqual([storage.logStore.id])
})

test.each(readdirSync(fixtures))('reads and extends the shared journal of %s', (fixture) => {
  using journal = openFixture(join(fixtures, fixture))
  expect(listSharedLogs(journal)).toEqual(['busy', 'quiet'])
  const [busy, quiet] = [openSharedLog(journal, 'busy'), openSharedLog(journal, 'quiet')]
  expect([...busy.entries()]).toEqual([{ index: 19, value: new Uint8Array(9000).fill(19) }])
  quiet.writeSync([{ kind: 'append', entries: [Buffer.from('entry 20')] }])
  expect(quiet.read(0, 21).map(text)).toEqual(Array.from({ length: 21 }, (_, index) => `entry ${index}`))
  expect([text(quiet.getMeta('small')), text(quiet.getMeta('large'))]).toEqual(['vote', 'large'.repeat(1000)])
})
