/** Reads the shared journal that each release has recorded with `record-shared-journal.ts`. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { listSharedLogs, openSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const fixtures = 'test/package/formats/shared-journals'
const text = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString()

test.each(readdirSync(fixtures))('reads and extends the shared journal of %s', (fixture) => {
  const directory = temporaryDirectory()
  const files: [string, string][] = JSON.parse(String(gunzipSync(readFileSync(join(fixtures, fixture)))))
  for (const [name, content] of files) writeFileSync(join(directory, name), content, 'base64')
  using journal = SharedJournal.open(directory)
  expect(listSharedLogs(journal)).toEqual(['busy', 'quiet'])
  const [busy, quiet] = [openSharedLog(journal, 'busy'), openSharedLog(journal, 'quiet')]
  expect([...busy.entries()]).toEqual([{ index: 19, value: new Uint8Array(9000).fill(19) }])
  quiet.writeSync([{ kind: 'append', entries: [Buffer.from('entry 20')] }])
  expect(quiet.read(0, 21).map(text)).toEqual(Array.from({ length: 21 }, (_, index) => `entry ${index}`))
  expect([text(quiet.getMeta('small')), text(quiet.getMeta('large'))]).toEqual(['vote', 'large'.repeat(1000)])
})
