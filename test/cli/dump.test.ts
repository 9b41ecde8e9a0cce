import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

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
    const writer = storage.createSnapshot({ index: purged, term: purged })
    writer.end('state')
    storage.log.purge(await writer.finish())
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
