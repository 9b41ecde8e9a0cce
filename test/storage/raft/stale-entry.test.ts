/** The rarer ways into and out of a stale entry. `rejected-writes.model.ts` generates the common ones. */
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import type { RaftSave } from '../../../src/storage/raft/index.ts'
import { commands, MemoryNode, publish } from './fixtures.ts'

const refusal = /entry 2 differs from that of the leader of term 2/

/** Returns a node with three entries of term 1, on which a full disk has rejected `changes` in term 2. */
async function nodeAfter(changes: RaftSave<Uint8Array>) {
  const failpoints = new FailpointRegistry()
  const node = new MemoryNode(new MemoryLog({ failpoints }))
  node.saveSync({ hardState: { currentTerm: 2, votedFor: undefined }, entries: commands(1, [1, 1, 1]) })
  if (changes.snapshot) await publish(node, changes.snapshot)
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  await expect(node.save(changes)).rejects.toMatchObject({ reason: 'no_space' })
  return node
}

test('a rejected snapshot leaves a stale entry too, until it is installed', async () => {
  const snapshot = { index: 2, term: 2 }
  const node = await nodeAfter({ snapshot })
  expect(() => node.saveSync({ entries: commands(3, [2]) })).toThrow(refusal)
  node.saveSync({ snapshot, entries: commands(3, [2]) })
  expect(node.log.lastLogId).toEqual({ index: 3, term: 2 })
})

test('a stale entry is not compacted, but the entries before it are', async () => {
  const node = await nodeAfter({ entries: commands(2, [2]) })
  await expect(node.compact({ index: 3, term: 1 }, Buffer.of(1))).rejects.toThrow(refusal)
  await node.compact({ index: 1, term: 1 }, Buffer.of(1), { keepPrevious: false })
  await node.save({ hardState: { currentTerm: 2, votedFor: 7, commit: 1 } })
  expect(node.log.purgeBoundary.index).toBe(1)
})

test('a truncation ends the refusal', async () => {
  const node = await nodeAfter({ entries: commands(2, [2]) })
  node.log.truncateSync(3)
  expect(() => node.log.appendSync(commands(3, [2]))).toThrow(refusal)
  node.log.truncateSync(2)
  node.log.appendSync(commands(2, [2]))
  node.log.appendSync(commands(3, [2]))
  expect(node.log.lastIndex).toBe(3)
})

test('the message of an old leader makes no entry stale', () => {
  const node = new MemoryNode()
  node.saveSync({ hardState: { currentTerm: 2, votedFor: undefined }, entries: commands(1, [1, 2]) })
  const late = { hardState: { currentTerm: 1, votedFor: undefined }, entries: commands(2, [1]) }
  expect(() => node.saveSync(late)).toThrow('Reverting the term')
  node.saveSync({ hardState: { currentTerm: 2, votedFor: undefined, commit: 3 }, entries: commands(3, [2]) })
  expect(node.hardState?.commit).toBe(3)
})
