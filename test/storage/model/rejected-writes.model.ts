/** Callers that go on writing before they know that a write was rejected, or although they know. */
import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { bytesCodec, type LogStore } from '../../../src/api/holdfast.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { PaxosStorage } from '../../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { MemorySnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { logBackends } from '../../support/log-backends.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'

const text = (bytes?: Uint8Array) => new TextDecoder().decode(bytes)

/** Each adds an entry wherever its log ends. */
const writers = {
  'a plain log'(log: LogStore) {
    const ops = (data: Uint8Array) => [{ kind: 'append', entries: [data] }] as const
    return {
      append: (data: Uint8Array) => log.write(ops(data)),
      appendAtOnce: (data: Uint8Array) => (data.length % 2 ? log.stage(ops(data)) : log.writeSync(ops(data))),
      vote: (round: number) => log.write([{ kind: 'setMeta', key: 'vote', value: Buffer.from(`${round}`) }]),
      stored: () => Array.from(log.entries(), ({ value }) => text(value)),
    }
  },
  Raft(log: LogStore) {
    const storage = new RaftStorage({ log, snapshots: new MemorySnapshotStore() })
    const entries = (data: Uint8Array) =>
      [{ index: storage.log.lastIndex + 1, term: 0, kind: 'command', data }] as const
    return {
      append: (data: Uint8Array) => storage.save({ entries: entries(data) }),
      appendAtOnce: (data: Uint8Array) => storage.log.appendSync(entries(data)),
      vote: (currentTerm: number) => storage.save({ hardState: { currentTerm, votedFor: 1 }, entries: [] }),
      stored: () => storage.log.entries(1, storage.log.lastIndex + 1).map(({ data }) => text(data)),
    }
  },
  Paxos(log: LogStore) {
    const storage = new PaxosStorage({ log }, { entryCodec: bytesCodec })
    return {
      append: (data: Uint8Array) => storage.batch(() => storage.appendEntry(data)),
      appendAtOnce: (data: Uint8Array) => storage.appendEntry(data),
      vote: (n: number) => storage.batch(() => storage.setPromise({ configId: 0, n, priority: 0, pid: 1 })),
      stored: () => storage.getSuffix(0).map(text),
    }
  },
}

describe.for(Object.entries(logBackends))('in %s', ([, open]) => {
  test.for(Object.entries(writers))(
    'no entry of %s takes the place of a rejected one',
    async ([, create]) => {
      const step = fc.record({
        kind: fc.constantFrom('append', 'append', 'appendAtOnce', 'vote', 'fullDisk', 'invalid'),
        /** The microtasks that pass before the next write, as when the caller awaits an encoder. */
        ticks: fc.constantFrom(0, 0, 1, 2, 10),
      })
      const burst = fc.record({ steps: fc.array(step, { maxLength: 8 }), usesAwait: fc.boolean() })
      const property = fc.property(fc.array(burst, { minLength: 1, maxLength: 4 }), async (bursts) => {
        const failpoints = new FailpointRegistry()
        const { log, owner } = open(failpoints)
        using _ = owner
        const writer = create(log)
        const expected: string[] = []
        let serial = 0
        for (const { steps, usesAwait } of bursts) {
          const accepted: Promise<unknown>[] = []
          const refused: Promise<unknown>[] = []
          for (const { kind, ticks } of steps) {
            const data = Buffer.from(`${++serial}`.repeat(1 + (serial % 2)))
            const isAccepted = refused.length === 0 && (kind === 'append' || kind === 'appendAtOnce')
            if (isAccepted) expected.push(text(data))
            if (kind === 'vote') accepted.push(writer.vote(serial))
            else if (kind === 'appendAtOnce' && isAccepted) writer.appendAtOnce(data)
            else if (kind === 'appendAtOnce') expect(() => writer.appendAtOnce(data)).toThrow()
            else {
              if (kind === 'fullDisk') failpoints.arm('log.commit.before', 'return(ENOSPC)')
              const write = writer.append(kind === 'invalid' ? ('text' as never) : data)
              failpoints.disarm('log.commit.before')
              ;(isAccepted ? accepted : refused).push(write)
            }
            for (let tick = 0; tick < ticks; tick++) await undefined
          }
          // The handler of the first rejection may retry at once, although the later ones are not delivered yet.
          const retry = async () => void (await writer.append(Buffer.from('retried')))
          const retryAfter = async (write: Promise<unknown>) => {
            try {
              await write
            } catch {
              await retry()
            }
          }
          const [first, ...later] = refused
          if (first !== undefined) {
            accepted.push(usesAwait ? retryAfter(first) : first.catch(retry))
            expected.push('retried')
          }
          const [outcomes] = await Promise.all([Promise.allSettled(later), ...accepted])
          expect(outcomes.filter(({ status }) => status === 'fulfilled')).toEqual([])
          expect(writer.stored()).toEqual(expected)
        }
      })
      await fc.assert(property, propertyParameters(15))
    },
  )

  test('a Raft follower that ignores rejections keeps Log Matching, and commits no stale entry', async () => {
    const message = fc.record({
      count: fc.nat(2),
      commitBack: fc.option(fc.nat(3), { nil: undefined }),
      fault: fc.constantFrom('none', 'none', 'fullDisk', 'invalid'),
      call: fc.constantFrom('save', 'save', 'saveSync', 'appendSync'),
    })
    const leader = fc.record({
      dropped: fc.nat(3),
      savesTermFirst: fc.boolean(),
      messages: fc.array(message, { maxLength: 6 }),
      catchesUp: fc.boolean(),
    })
    const unreached = new Set(['append entry', 'commit entry'])
    const property = fc.property(fc.array(leader, { minLength: 2, maxLength: 6 }), async (leaders) => {
      const failpoints = new FailpointRegistry()
      const { log, owner } = open(failpoints)
      using _ = owner
      const storage = new RaftStorage({ log, snapshots: new MemorySnapshotStore() })
      const storedTerms = () => storage.log.entries(1, storage.log.lastIndex + 1).map(({ term }) => term)
      const committed = () => storage.hardState?.commit ?? 0
      for (const [at, { dropped, savesTermFirst, messages, catchesUp }] of leaders.entries()) {
        const term = at + 1
        const hardState = { currentTerm: term, votedFor: undefined }
        const entriesAt = (from: number, to: number) =>
          Array.from(
            { length: to - from },
            (_, offset) => ({ index: from + offset, term, kind: 'noop' }) as const,
          )
        // A new leader may have any of the stored entries. Its own begin with a replacement of the others.
        const before = storedTerms()
        const terms = before.slice(0, Math.max(committed(), before.length - dropped))
        const shared = terms.length
        if (savesTermFirst) await storage.save({ hardState })
        for (const { count, commitBack, fault, call } of messages) {
          const entries = entriesAt(terms.length + 1, terms.length + 1 + count)
          terms.push(...entries.map(() => term))
          const commit = commitBack === undefined ? undefined : Math.max(0, terms.length - commitBack)
          const given = fault === 'invalid' ? entries.map((entry) => ({ ...entry, tag: -1 })) : entries
          if (fault === 'fullDisk') failpoints.arm('log.commit.before', 'return(ENOSPC)')
          try {
            if (call === 'appendSync') storage.log.appendSync(given)
            else await storage[call]({ hardState: { ...hardState, commit }, entries: given })
          } catch (error) {
            unreached.delete(/^Cannot (\w+ entry) .* differs from/.exec((error as Error).message)?.[1] ?? '')
          }
          failpoints.disarm('log.commit.before')
          const stored = storedTerms()
          expect(stored).toEqual(stored.includes(term) ? terms.slice(0, stored.length) : before)
          expect(stored.slice(0, committed())).toEqual(terms.slice(0, committed()))
        }
        await storage.save({ hardState: { ...hardState, commit: Math.min(shared, committed() + 1) } })
        if (!catchesUp) continue
        await storage.save({ entries: entriesAt(shared + 1, terms.length + 2) })
        expect(storedTerms()).toEqual([...terms, term])
      }
    })
    await assertReaching(property, propertyParameters(25), () => [...unreached])
  })
})

test('a rejection that nobody awaits stops entries only until the next turn', async () => {
  const { log, owner } = logBackends['a journal']?.() ?? expect.unreachable()
  using _ = owner
  const append = (entry: unknown) => log.write([{ kind: 'append', entries: [entry as Uint8Array] }])
  const rejected = append('text')
  // Mark it as handled without being noticed, as a listener for `unhandledRejection` does.
  const watched = Object.getPrototypeOf(rejected)
  Object.setPrototypeOf(rejected, Promise.prototype).catch(() => undefined)
  Object.setPrototypeOf(rejected, watched)
  await expect(append(Buffer.of(1))).rejects.toMatchObject({
    code: 'HOLDFAST_WRITE_FAILED',
    reason: 'invalid',
    inDoubt: false,
    message: expect.stringContaining('Repeat that write first'),
  })
  await setImmediate()
  await append(Buffer.of(1))
  expect(log.nextIndex).toBe(1)
})

test('awaiting an old Paxos batch does not deliver the rejection of a newer one', async () => {
  const { append, stored } = writers.Paxos(new MemoryLog())
  const [first, second] = [append('text' as never), append(Buffer.of(1))]
  await first.catch(() => undefined)
  for (let tick = 0; tick < 20; tick++) await undefined
  const retry = append('text' as never)
  await second.catch(() => undefined)
  await Promise.allSettled([append(Buffer.of(2)), retry])
  expect(stored()).toEqual([])
})
