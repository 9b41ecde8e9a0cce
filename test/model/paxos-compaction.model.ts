/** An engine may store a snapshot, its index and the trim in separate calls. Checks what docs/paxos.md promises. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { InvalidArgumentError, MemoryLog } from '../../src/api/holdfast.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { propertyParameters } from '../property-parameters.ts'

/** Each entry is its own index, and a snapshot is the index up to which it has them. */
type Storage = PaxosStorage<number, number>

const calls = {
  snapshot: (storage: Storage, index: number) => storage.setSnapshot(index),
  index: (storage: Storage, index: number) => storage.setCompactedIdx(index),
  trim: (storage: Storage, index: number) => storage.trim(index),
}
type Call = keyof typeof calls

const order = fc.shuffledSubarray<Call>(['snapshot', 'index', 'trim'], { minLength: 3 })
const round = fc.record({
  /** A negative number is a snapshot that is older than the stored one. */
  advance: fc.integer({ min: -2, max: 3 }).filter((advance) => advance !== 0),
  /** The decided entries that the snapshot leaves out. */
  margin: fc.nat(2),
  /** The number of calls after which everything is flushed, and then the power fails. */
  crashAfter: fc.constantFrom(1, 2, 3, undefined, undefined, undefined),
})

test('Paxos compaction in separate calls keeps every decided entry, in any order', () => {
  const rounds = fc.array(round, { maxLength: 12, size: 'max' })
  const property = fc.property(order, rounds, (names, history) => {
    let log = new MemoryLog()
    let storage: Storage = new PaxosStorage(log)
    let compacted = 0
    for (const { advance, margin, crashAfter } of history) {
      const index = compacted + advance
      if (index < 0) continue
      while (storage.nextIndex < Math.max(index, compacted) + margin) storage.appendEntry(storage.nextIndex)
      storage.setDecidedIdx(storage.nextIndex)
      const made = names.slice(0, crashAfter)
      try {
        for (const name of made) calls[name](storage, index)
        expect(advance > 0 || !made.includes('index'), 'an older index is refused').toBe(true)
      } catch (error) {
        if (advance > 0 || !(error instanceof InvalidArgumentError)) throw error
      }
      if (crashAfter !== undefined) {
        storage.flushSync()
        log = log.crash()
        storage = new PaxosStorage(log)
      }
      const hasOnlyTrimmed = advance > 0 && made.includes('trim') && !made.includes('snapshot')
      const snapshot = storage.getSnapshot() ?? 0
      if (!hasOnlyTrimmed) expect(storage.getSuffix(snapshot)).toHaveLength(storage.nextIndex - snapshot)
      if (advance < 0) expect(snapshot).toBe(compacted)
      else {
        if (made.length < names.length)
          storage.writeAtomically([
            { kind: 'setSnapshot', snapshot: index },
            { kind: 'setCompactedIdx', index },
            { kind: 'trim', upTo: index },
          ])
        compacted = index
      }
      expect([storage.getSnapshot() ?? 0, storage.getCompactedIdx(), log.firstIndex]).toEqual(
        Array(3).fill(compacted),
      )
    }
  })
  fc.assert(property, propertyParameters(60))
})

test('a batch is durable with the snapshot that an earlier call has left for it', async () => {
  const log = new MemoryLog()
  const storage: Storage = new PaxosStorage(log)
  storage.appendEntries([0, 1])
  storage.setDecidedIdx(2)
  for (const index of [1, 2]) {
    await storage.batch(() => storage.setSnapshot(index))
    await storage.batch(() => storage.setCompactedIdx(index))
  }
  expect(new PaxosStorage(log.crash()).getSnapshot()).toBe(2)
})
