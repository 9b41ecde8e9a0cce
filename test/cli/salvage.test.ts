import { readdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'
import { corruptText } from './nodes.ts'

test.each([0, 10])('salvage rebuilds a lost table of terms in a log purged through %i', async (purged) => {
  const root = temporaryDirectory()
  const [node, salvaged, restored] = [join(root, 'node'), join(root, 'salvaged'), join(root, 'restored')]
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

  await run(['salvage', node, salvaged])
  expect(await run(['restore', salvaged, restored, '--new-cluster'])).toMatchObject({ code: 0 })
  using recovered = RaftStorage.open(restored)
  expect(await recovered.recover()).toMatchObject({
    lastLogId,
    purgeBoundary: { index: purged, term: purged },
  })
})

test("a restored log never advances to a snapshot that may be another group's", async () => {
  const root = temporaryDirectory()
  const [node, salvaged, restored] = [join(root, 'node'), join(root, 'salvaged'), join(root, 'restored')]
  for (const [name, count] of [
    ['.', 5],
    ['other', 15],
  ] as const) {
    using storage = RaftStorage.open(join(node, name), { create: true })
    const entry = (index: number, text: string) =>
      ({ index, term: 1, kind: 'command', data: Buffer.from(text) }) as const
    const entries = Array.from({ length: count }, (_, at) => entry(at + 1, 'intact'))
    storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
    storage.log.append([entry(count + 1, `last of ${count}`)])
    if (name === 'other') await storage.createSnapshot({ index: count, term: 1 }).end('state').finish()
  }
  corruptText(node, 'last of 5')

  // Outside the layout, nothing says which log the snapshots belong to.
  const [own, stray] = [join(node, 'other/snapshots'), join(node, 'other-snapshots')]
  renameSync(own, stray)
  expect(await run(['salvage', node, salvaged])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('is not part of a node'),
  })
  renameSync(stray, own)

  await run(['salvage', node, salvaged])
  expect(await run(['restore', salvaged, restored, '--new-cluster'])).toMatchObject({ code: 0 })
  using storage = RaftStorage.open(restored)
  using other = RaftStorage.open(join(restored, 'other'))
  expect([storage.log.firstIndex, storage.log.lastIndex, other.log.lastIndex]).toEqual([1, 5, 16])
})
