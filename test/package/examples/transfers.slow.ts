/** Runs the functions of docs/appendix/snapshots.md that receive a snapshot. */
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { RaftStorage } from '../../../src/api/raft.ts'
import { sha256Of } from '../../support/byte-sources.ts'
import { namedSnippet, newProject } from '../../support/document-examples.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const chunk = Buffer.alloc(1_000_000, 1)
const info = { index: 9, term: 2, sha256: sha256Of(Buffer.concat([chunk, chunk, chunk])) }
const { signal } = new AbortController()

async function load(file: string) {
  const script = join(newProject(), 'snippet.ts')
  writeFileSync(script, namedSnippet('docs/appendix/snapshots.md', file))
  const storage = RaftStorage.open(temporaryDirectory(), { create: true })
  onTestFinished(() => storage.close())
  return { storage, ...(await import(script)) } as { storage: RaftStorage } & Record<
    'beginTransfer' | 'openInbox',
    CallableFunction
  >
}

test('the last chunk by RPC is answered once the snapshot is installed, and not if one is missing', async () => {
  const { storage, beginTransfer } = await load('chunks.ts')
  const incomplete = beginTransfer(storage, info, signal)
  await incomplete(0, chunk, false)
  await expect(incomplete(2 * chunk.length, chunk, true)).rejects.toThrow('Expected the chunk at offset')
  await expect(incomplete(chunk.length, chunk, true)).rejects.toMatchObject({ kind: 'corrupt' })

  const controller = new AbortController()
  const aborted = beginTransfer(storage, info, controller.signal)
  await aborted(0, chunk, false)
  controller.abort()
  await expect(aborted(chunk.length, chunk, false)).rejects.toBe(controller.signal.reason)

  // The second transfer is not needed. Each chunk comes twice, in a buffer that is then reused.
  for (const receive of [beginTransfer(storage, info, signal), beginTransfer(storage, info, signal)]) {
    for (let offset = 0, size = 4000; offset < 3 * chunk.length; offset += size) {
      const reused = Buffer.alloc(size, 1)
      const isLast = offset + size === 3 * chunk.length
      await Promise.all([receive(offset, reused, isLast), receive(offset, reused, isLast)])
      reused.fill(0)
    }
    expect(storage.durable).toEqual({ index: 9, term: 2 })
  }
})

test('the inbox changes nothing in the node until the engine has accepted the snapshot', async () => {
  const { storage, openInbox } = await load('inbox.ts')
  const directory = temporaryDirectory()
  await (await openInbox(directory, storage)).receive(info, [chunk, chunk, chunk], signal)

  const inbox = await openInbox(directory, storage)
  await expect(inbox.receive(info, [chunk], signal)).rejects.toMatchObject({ kind: 'corrupt' })
  const copy = await inbox.receive(info, [chunk, chunk, chunk], signal)
  expect([storage.hardState, storage.snapshots.list()]).toEqual([undefined, []])
  expect(await inbox.install(copy)).toMatchObject(info)
  await inbox.discard(copy)
  expect(readdirSync(directory)).toEqual([])
})
