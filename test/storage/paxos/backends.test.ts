/** The rules of `PaxosStorage` that depend on how its backend writes and reads. */
import { setImmediate } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { CompactedError, InvalidArgumentError, UnavailableError } from '../../../src/api/holdfast.ts'
import { type PaxosOp, PaxosStorage } from '../../../src/api/paxos.ts'
import { SnapshotStore } from '../../../src/api/raft.ts'
import { logBackends } from '../../support/log-backends.ts'
import { accept, attach, leaderSnapshot, open, round, type Storage } from './nodes.ts'

describe.each(Object.entries(logBackends))('on %s', (_, openBackend) => {
  /** Returns a node in round 1 with the entries "abc", of which one is decided. */
  function node(strict = true): Storage {
    const { log, owner } = openBackend()
    const snapshots = SnapshotStore.open('/snapshots', { fileSystem: new SimulatedDisk() })
    const storage: Storage = new PaxosStorage({ log, snapshots }, { strict })
    onTestFinished(() => {
      storage.close()
      owner[Symbol.dispose]()
    })
    return accept(storage, 1, 'abc', 1)
  }

  describe('an installation', () => {
    /** Calls `handleMessage` until the installation resolves. Returns whether a call has seen the moved log. */
    async function isSeenEarly(storage: Storage, handleMessage: () => Promise<unknown>): Promise<boolean> {
      const snapshot = await leaderSnapshot(1, 'abcdefg')
      let [isResolved, isSeen] = [false, false]
      const installation = storage.installSnapshot(...snapshot).finally(async () => {
        // An engine may hear of the result through any number of promises.
        for (let hop = 0; hop < 50; hop++) await Promise.resolve()
        isResolved = true
      })
      while (!isResolved) {
        isSeen ||= storage.nextIndex !== 3
        await handleMessage()
      }
      expect(await installation).toMatchObject({ upTo: 7 })
      expect(storage.nextIndex).toBe(7)
      return isSeen
    }

    test('resolves before the next message, and is durable by then', async () => {
      const storage = node()
      expect(await isSeenEarly(storage, setImmediate)).toBe(false)
      expect(storage.logStore.hasPendingWrites).toBe(false)
    })

    test('resolves before a batch whose flush it has taken over', async () => {
      const storage = node()
      expect(await isSeenEarly(storage, () => storage.batch(() => storage.setPromise(round(1))))).toBe(false)
    })

    test('resolves before a flush that it has taken over', async () => {
      const storage = node()
      const handleMessage = () => {
        void storage.batch(() => storage.setPromise(round(1)))
        return storage.flush()
      }
      expect(await isSeenEarly(storage, handleMessage)).toBe(false)
    })
  })

  describe('a write that raises the decided index', () => {
    type Op = PaxosOp<string, unknown>
    const promise: Op = { kind: 'setPromise', ballot: round(2) }
    const begin: Op = { kind: 'setAcceptedRound', ballot: round(2) }
    const decide: Op = { kind: 'setDecidedIdx', index: 3 }
    const append: Op = { kind: 'appendEntry', entry: 'd' }

    /** Starts a batch for each list of writes. Returns whether all of them are durable before any has resolved. */
    async function blocks(storage: Storage, batches: Op[][][]): Promise<boolean> {
      const running = batches.map((writes) =>
        storage.batch(() => {
          for (const ops of writes) storage.writeAtomically(ops)
        }),
      )
      const isDurable = !storage.logStore.hasPendingWrites
      await Promise.all(running)
      return isDurable
    }

    test.each<[string, Op[][][]]>([
      ['in the same write', [[[promise, begin, decide]]]],
      ['earlier in its batch', [[[promise], [decide]]]],
      ['later in its batch', [[[decide], [promise, begin]]]],
      ['in an earlier batch', [[[promise, begin]], [[decide]]]],
    ])('blocks for a promise %s, unless strict is false', async (_, batches) => {
      expect(await blocks(node(), batches)).toBe(true)
      expect(await blocks(node(false), batches)).toBe(false)
    })

    test('blocks for a round whose promise is durable', async () => {
      const storage = node()
      storage.writeAtomically([promise])
      expect(await blocks(storage, [[[begin]], [[decide]]])).toBe(true)
    })

    test('blocks outside a batch too', async () => {
      const storage = node()
      const batch = storage.batch(() => storage.writeAtomically([promise, begin]))
      storage.setDecidedIdx(3)
      expect(storage.logStore.hasPendingWrites).toBe(false)
      await batch
    })

    test('blocks for a second promise after the first has become durable', async () => {
      const storage = node()
      const first = storage.batch(() => storage.writeAtomically([promise]))
      storage.flushSync()
      const second = storage.batch(() => storage.setPromise(round(3)))
      await first
      storage.setDecidedIdx(3)
      expect(storage.logStore.hasPendingWrites).toBe(false)
      await second
    })

    test('does not block once the round is durable, even if each message repeats it', async () => {
      const storage = node()
      expect(await blocks(storage, [[[promise, begin, { kind: 'setDecidedIdx', index: 1 }]]])).toBe(false)
      expect(await blocks(storage, [[[promise, begin, append, decide]]])).toBe(false)
    })
  })

  describe('recover', () => {
    /** Returns a node with a snapshot of its own, and a leader's that was received but not installed. */
    async function interrupted(strict: boolean, upTo: number): Promise<Storage> {
      const storage = node(strict)
      await storage.compact({ upTo: 1 }, Buffer.from('a'))
      await storage.snapshots.write({ index: upTo, term: 0 }, Buffer.from('abcde'.slice(0, upTo)))
      return storage
    }
    const indexes = (storage: Storage) =>
      storage.snapshots
        .list()
        .map(({ index }) => index)
        .sort()

    test.each([2, 5])('deletes the snapshot at %i that was never installed', async (upTo) => {
      const storage = await interrupted(true, upTo)
      expect(await storage.recover()).toMatchObject({ replayFrom: 1, unusable: [] })
      expect(indexes(storage)).toEqual([1])

      // A transfer that fails would have made room by trimming through that snapshot.
      accept(storage, 2, 'abcdef', 6)
      const [info, data] = await leaderSnapshot(2, 'abcdefgh')
      await expect(storage.installSnapshot(info, data.subarray(1))).rejects.toMatchObject({ kind: 'corrupt' })
      expect(storage.getEntries(1, 6).join('')).toBe('bcdef')
    })

    test('keeps a snapshot that the state has reached, although the decided index was lost', async () => {
      const storage = await interrupted(true, 2)
      attach(storage, 2)
      await storage.recover()
      expect(indexes(storage)).toEqual([1, 2])
    })

    test('deletes nothing if it fails', async () => {
      const storage = await interrupted(true, 5)
      attach(storage, 5)
      await expect(storage.recover()).rejects.toMatchObject({ kind: 'ahead' })
      expect(indexes(storage)).toEqual([1, 5])
    })

    test('deletes nothing without strict', async () => {
      const storage = await interrupted(false, 5)
      await storage.recover()
      expect(indexes(storage)).toEqual([1, 5])
    })
  })

  describe('getEntries with maxBytes', () => {
    // CBOR takes two bytes for each letter.
    test.each([true, false])('returns what fits, and at least one entry, with strict: %s', (strict) => {
      const storage = node(strict)
      const read = (maxBytes: number) => storage.getEntries(0, 3, { maxBytes }).join('')
      expect([0, 1, 3, 4, 5, 6, 100].map(read)).toEqual(['a', 'a', 'a', 'ab', 'ab', 'abc', 'abc'])
      expect(storage.getEntries(3, 3, { maxBytes: 1 })).toEqual([])
      expect(() => read(-1)).toThrow(InvalidArgumentError)
    })

    test('checks the whole range, although it reads only its start', () => {
      const [strict, lax] = [node(), node(false)]
      for (const storage of [strict, lax]) {
        attach(storage, 1)
        storage.trim(1)
      }
      const limit = { maxBytes: 2 }
      expect(() => strict.getEntries(0, 3, limit)).toThrow(CompactedError)
      expect(() => strict.getEntries(1, 4, limit)).toThrow(UnavailableError)
      expect([lax.getEntries(0, 3, limit), lax.getEntries(1, 4, limit)]).toEqual([[], []])
    })
  })
})

test('without strict, an installation flushes in the background', async () => {
  using storage = accept(
    open({ fileSystem: new SimulatedDisk({ delayTicks: 3 }), strict: false }),
    1,
    'abc',
    1,
  )
  const installation = storage.installSnapshot(...(await leaderSnapshot(1, 'abcdefg')))
  while (storage.nextIndex === 3) await setImmediate()
  expect(storage.logStore.hasPendingWrites).toBe(true)
  await installation
  expect(storage.logStore.hasPendingWrites).toBe(false)
})
