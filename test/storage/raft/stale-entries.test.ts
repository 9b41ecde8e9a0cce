/** The rarer ways into and out of a stale entry. `rejected-writes.model.ts` generates the common ones. */
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import type { RaftSave } from '../../../src/storage/raft/index.ts'
import { thrownBy } from '../../support/thrown-by.ts'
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

test('a higher term does not commit a stale entry before the rejection is delivered', async () => {
  const failpoints = new FailpointRegistry()
  const node = new MemoryNode(new MemoryLog({ failpoints }))
  node.saveSync({ hardState: { currentTerm: 2, votedFor: undefined }, entries: commands(1, [1, 1]) })
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  const hardState = { currentTerm: 3, votedFor: 1 }
  const saves = [{ entries: commands(2, [2]) }, { hardState }, { hardState: { ...hardState, commit: 2 } }]
  const outcomes = await Promise.allSettled(saves.map((changes) => node.save(changes)))
  expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'rejected'])
  await node.save({ hardState: { ...hardState, commit: 2 } })
})

test('a rejection in a later term does not hide an earlier stale entry', async () => {
  const node = await nodeAfter({ entries: commands(2, [2]) })
  const later = { hardState: { currentTerm: 3, votedFor: undefined, commit: 9 }, entries: commands(3, [3]) }
  expect(() => node.saveSync(later)).toThrow('Cannot save commit index 9')
  expect(() => node.saveSync({ hardState: { currentTerm: 2, votedFor: 1, commit: 2 } })).toThrow(refusal)
})

test('an observer of the rejection cannot commit the stale entry, but can repeat the save', () => {
  const failpoints = new FailpointRegistry()
  const hardState = { currentTerm: 2, votedFor: undefined }
  const errors: unknown[] = []
  let isCalled = false
  function onFailure() {
    if (isCalled) return
    isCalled = true
    errors.push(thrownBy(() => node.saveSync({ hardState: { ...hardState, commit: 2 } })))
    node.saveSync({ entries: commands(2, [2]) })
  }
  const node = new MemoryNode(new MemoryLog({ failpoints, observer: { onFailure } }))
  node.saveSync({ hardState, entries: commands(1, [1, 1]) })
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  expect(() => node.saveSync({ entries: commands(2, [2]) })).toThrow('no_space')
  expect(`${errors}`).toMatch(refusal)
  node.saveSync({ hardState: { ...hardState, commit: 3 }, entries: commands(3, [2]) })
})

test('a term that was saved apart from the entries, and rejected too, counts as that of the write', async () => {
  const failpoints = new FailpointRegistry()
  const node = new MemoryNode(new MemoryLog({ failpoints }))
  node.saveSync({ hardState: { currentTerm: 2, votedFor: undefined }, entries: commands(1, [1, 1]) })
  const hardState = { currentTerm: 3, votedFor: undefined }
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  await Promise.allSettled([node.save({ hardState }), node.save({ entries: commands(2, [2]) })])
  await node.save({ hardState })
  await expect(node.save({ entries: commands(3, [3]) })).rejects.toThrow('the leader of term 3')
})

test('a save of the commit index under the saved term does not hide a rejected term', async () => {
  const failpoints = new FailpointRegistry()
  const node = new MemoryNode(new MemoryLog({ failpoints }))
  const saved = { currentTerm: 2, votedFor: undefined }
  node.saveSync({ hardState: saved, entries: commands(1, [1, 1]) })
  const hardState = { currentTerm: 3, votedFor: undefined }
  failpoints.arm('log.commit.before', '2*return(ENOSPC)')
  const saves = [{ hardState }, { hardState: { ...saved, commit: 1 } }, { entries: commands(2, [2]) }]
  await Promise.allSettled(saves.map((changes) => node.save(changes)))
  await node.save({ hardState })
  await expect(node.save({ entries: commands(3, [3]) })).rejects.toThrow('the leader of term 3')
})

test('a save with nothing to write does not vouch for a rejected vote', async () => {
  const failpoints = new FailpointRegistry()
  const node = new MemoryNode(new MemoryLog({ failpoints }))
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  const saves = [node.save({ hardState: { currentTerm: 1, votedFor: 2 } }), node.save({})]
  expect(await Promise.allSettled(saves)).toMatchObject(Array(2).fill({ reason: { reason: 'no_space' } }))
  await node.save({})
})

test.for([
  ['a repeated entry', { entries: commands(1, [1]) }],
  ['a new entry', { entries: commands(2, [1]) }],
  ['the saved term and no entries', { hardState: { currentTerm: 1, votedFor: undefined }, entries: [] }],
] as const)('a save with %s does not vouch for a rejected term', async ([, changes]) => {
  const failpoints = new FailpointRegistry()
  const node = new MemoryNode(new MemoryLog({ failpoints }))
  node.saveSync({ hardState: { currentTerm: 1, votedFor: undefined }, entries: commands(1, [1]) })
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  const saves = [node.save({ hardState: { currentTerm: 2, votedFor: undefined } }), node.save(changes)]
  expect(await Promise.allSettled(saves)).toMatchObject(Array(2).fill({ reason: { reason: 'no_space' } }))
  await node.save(changes)
})
