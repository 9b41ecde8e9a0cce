import { once } from 'node:events'
import { setImmediate, setTimeout } from 'node:timers/promises'
import { expect, vi } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { ClosedError, InvalidArgumentError } from '../../../src/base/index.ts'
import {
  type KeyValue,
  LockLostError,
  type LockOptions,
  MemberTimeoutError,
} from '../../../src/cluster/index.ts'
import { type KeyValueStore, QuotaExceededError } from '../../../src/state/kv/index.ts'
import { forEachProtocol, engineTest as test } from '../engines/engine-test.ts'
import { advanceWallClock, createCluster, startThree } from './key-value-cluster.ts'

/** So long that a test would time out if it had to wait for an expiry. */
const long = { ttlMs: 3_600_000 }

interface HeldLock {
  readonly fencingToken: number
  readonly signal: AbortSignal
  /** Ends the work, and settles like `withLock`. */
  finish(): Promise<unknown>
}

function hold(kv: KeyValue, options: LockOptions = long): Promise<HeldLock> {
  return new Promise((resolve, reject) => {
    const result: Promise<unknown> = kv.withLock(
      'lock',
      (lock) =>
        new Promise<void>((done) => {
          const finish = (): Promise<unknown> => {
            done()
            return result
          }
          resolve({ ...lock, finish })
        }),
      options,
    )
    result.catch(reject)
  })
}

/** The keys of the holder and the waiters, in their order. */
async function queueOf(kv: KeyValue) {
  const { entries } = await kv.scan({ prefix: 'lock\0' })
  return entries.toSorted((a, b) => a.createRevision - b.createRevision)
}

const untilQueued = (kv: KeyValue, length: number) =>
  vi.waitFor(async () => expect(await queueOf(kv)).toHaveLength(length), 60_000)

async function deleteKey(kv: KeyValue, position = 0): Promise<void> {
  await kv.delete((await queueOf(kv))[position]?.key ?? '')
}

async function aborted(signal: AbortSignal): Promise<unknown> {
  if (!signal.aborted) await once(signal, 'abort')
  return signal.reason
}

forEachProtocol((protocol, test) => {
  test('admits one holder at a time, with increasing tokens', async () => {
    const { all } = await startThree({ protocol })
    const tokens: number[] = []
    let holders = 0
    const increment = (kv: KeyValue) =>
      kv.withLock(
        'lock',
        async ({ fencingToken }) => {
          expect(++holders).toBe(1)
          tokens.push(fencingToken)
          await kv.put('count', `${Number((await kv.get('count'))?.value ?? 0) + 1}`)
          holders -= 1
          return fencingToken
        },
        long,
      )
    const results = await Promise.all(all.flatMap((kv) => [1, 2, 3, 4].map(() => increment(kv))))
    expect(tokens).toEqual([...new Set(results)].sort((a, b) => a - b))
    expect(`${(await all[0]?.get('count'))?.value}`).toBe('12')
    expect(await queueOf(all[0] as KeyValue)).toEqual([])
  })

  test('gives every member the same share under contention', async () => {
    const { all, other } = await startThree({ protocol })
    const grants: number[] = []
    const contend = async (kv: KeyValue) => {
      const work = async () => {
        // The last holder has then asked again.
        if (grants.length < 9) await untilQueued(other, 3)
        grants.push(kv.member.status.id)
      }
      while (grants.length < 9) await kv.withLock('lock', work, long)
    }
    await Promise.all(all.map(contend))
    expect(grants.slice(0, 9).sort()).toEqual([1, 1, 1, 2, 2, 2, 3, 3, 3])
  })

  test.for(['leader', 'follower'])('a planned stop of a %s makes nobody wait for a TTL', async (role) => {
    const { all } = await startThree({ protocol })
    const leaving = all.find(({ member }) => member.status.role === role) as KeyValue
    const staying = all.find((kv) => kv !== leaving) as KeyValue
    const holder = await hold(leaving)
    const waiter = hold(leaving).catch((error) => error)
    await untilQueued(staying, 2)
    const next = hold(staying)
    const closing = (role === 'leader' ? leaving : leaving.member).close()
    expect(await waiter).toBeInstanceOf(ClosedError)
    expect(holder.signal.reason).toBeInstanceOf(ClosedError)
    // The work keeps the lock and the store until it returns.
    expect((await queueOf(leaving))[0]?.createRevision).toBe(holder.fencingToken)
    await Promise.all([holder.finish(), closing])
    await (await next).finish()
  })

  test('aborts a holder that is cut off before the lock passes to another', async () => {
    const { network, follower, other } = await startThree({ protocol })
    const first = await hold(follower, { ttlMs: 4000 })
    network.isolate(follower.member.status.id)
    const second = await hold(other)
    expect(first.signal.reason).toBeInstanceOf(LockLostError)
    expect(second.fencingToken).toBeGreaterThan(first.fencingToken)
    await expect(first.finish()).rejects.toBe(first.signal.reason)
    // The late renewal and release of the first holder must not affect the second.
    network.heal()
    await follower.put('other', 'v')
    await second.finish()
  })

  test('keeps waiting while there is no quorum', async () => {
    const { open } = createCluster([1, 2, 3], { protocol, timeoutMs: 1000 })
    const first = await open(1)
    const waiting = first.withLock('lock', () => 'done', { ttlMs: 5000 })
    await expect(first.get('k', { timeoutMs: 1500 })).rejects.toThrow()
    await Promise.all([open(2), open(3)])
    expect(await waiting).toBe('done')
  })
})

test('renews the lock beyond its TTL, also across a failed write', async () => {
  const failpoints = new FailpointRegistry()
  const kv = await createCluster([1], { failpoints, onEvent: () => undefined }).open()
  const lock = await hold(kv, { ttlMs: 6000 })
  const expireAt = async () => (await queueOf(kv))[0]?.expireAt ?? 0
  const first = await expireAt()
  failpoints.arm('log.commit.before', '1*return(EIO)')
  await vi.waitFor(async () => expect(await expireAt()).toBeGreaterThan(first + 6000), 60_000)
  expect(lock.signal.aborted).toBe(false)
  await lock.finish()
})

test.for([
  ['deleted', deleteKey],
  ['expired by a clock that jumps', async () => advanceWallClock(2 * long.ttlMs)],
] as const)('reports a lock whose key was %s', async ([, interfere]) => {
  const kv = await createCluster([1]).open()
  const unaware = await hold(kv)
  await interfere(kv)
  await expect(unaware.finish()).rejects.toThrow(LockLostError)

  const renewing = await hold(kv, { ttlMs: 3000 })
  await interfere(kv)
  expect(await aborted(renewing.signal)).toBeInstanceOf(LockLostError)
  await expect(renewing.finish()).rejects.toThrow(LockLostError)
})

test('starts the work only on a prompt grant, and gives up if writes are too slow for the TTL', async () => {
  const failpoints = new FailpointRegistry()
  const kv = await createCluster([1], { failpoints, electionTimeoutMs: 10_000 }).open()
  await kv.put('ready', '')
  failpoints.arm('log.journal.write', '1*delay(1700)')
  // Revision 2 is the slow put, and the work starts only after another.
  const [entry] = await kv.withLock('lock', () => queueOf(kv), { ttlMs: 3000 })
  expect(entry).toMatchObject({ createRevision: 2, modRevision: 3 })
  failpoints.arm('log.journal.write', 'delay(100)')
  await expect(kv.withLock('lock', () => expect.fail(), { ttlMs: 100 })).rejects.toThrow(
    'raise ttlMs above 100',
  )
})

test('serves the waiters of one member in order, with two writes each', async () => {
  const kv = await createCluster([1]).open()
  const calls = Array.from({ length: 50 }, () =>
    kv.withLock('lock', ({ fencingToken }) => fencingToken, long),
  )
  expect(await Promise.all(calls)).toEqual(calls.map((_, position) => position + 1))
  expect((await kv.scan()).revision).toBe(100)
})

test('keeps the place of a waiter beyond its TTL, and requeues one whose key is gone', async () => {
  const kv = await createCluster([1]).open()
  const holder = await hold(kv)
  const order: string[] = []
  const calls = ['a', 'b', 'c'].map((name) => kv.withLock('lock', () => order.push(name), { ttlMs: 3000 }))
  await untilQueued(kv, 4)
  const before = (await queueOf(kv))[2]
  await deleteKey(kv, 1)
  await vi.waitFor(
    async () => expect((await queueOf(kv))[1]?.expireAt).toBeGreaterThan(Number(before?.expireAt) + 3000),
    60_000,
  )
  expect((await queueOf(kv))[1]?.createRevision).toBe(before?.createRevision)
  expect(order).toEqual([])
  await Promise.all([holder.finish(), ...calls])
  expect(order).toEqual(['b', 'c', 'a'])
})

test('admits one waiter at a time after a clock jump has expired the whole queue', async () => {
  const kv = await createCluster([1]).open()
  const holder = await hold(kv)
  const isFirst = async (lock: { fencingToken: number }) =>
    (await queueOf(kv))[0]?.createRevision === lock.fencingToken
  const calls = [1, 2, 3].map(() => kv.withLock('lock', isFirst, { ttlMs: 9000 }))
  await untilQueued(kv, 4)
  await kv.touch((await queueOf(kv))[0]?.key ?? '', 4000)
  advanceWallClock(long.ttlMs)
  await kv.put('tick', '')
  expect(await Promise.all(calls)).toEqual([true, true, true])
  await expect(holder.finish()).rejects.toThrow(LockLostError)
})

test('a waiter that never learns the outcome of its writes does not keep its place', async () => {
  const { open } = createCluster([1, 2, 3])
  const failpoints = new FailpointRegistry()
  const [healthy, , stalled] = await Promise.all([
    open(1),
    open(3),
    open(2, { failpoints, blockingWrites: false, timeoutMs: 1000, onEvent: () => undefined }),
  ])
  await stalled.member.ready()
  await healthy.member.transferLeadership(1)
  await stalled.put('ready', '')
  failpoints.arm('log.journal.write', 'pause')
  const waiting = stalled.withLock('lock', () => 'done', { ttlMs: 5000 })
  await untilQueued(healthy, 1)
  await healthy
    .withLock('lock', () => undefined, { timeoutMs: 30_000 })
    .finally(() => failpoints.disarm('log.journal.write'))
  expect(await waiting).toBe('done')
})

test('a wait and a watch end when their member diverges, because it will not reopen', async () => {
  const { follower, other } = await startThree({ onEvent: () => undefined })
  const holder = await hold(other)
  const watch = follower.watch('unused')
  await watch.next()
  const outcomes = Promise.allSettled([hold(follower), watch.next()])
  vi.spyOn(follower.store as KeyValueStore, 'checksum').mockReturnValue(1)
  await other.put('k', 'v')
  const diverged = { reason: { cause: { code: 'HOLDFAST_STATE_DIVERGED' } } }
  expect(await outcomes).toMatchObject([diverged, diverged])
  await expect(follower.member.ready()).rejects.toMatchObject(diverged.reason)
  await holder.finish()
})

test('waits for a release without a quorum only until the lock has run out', async () => {
  const { network, follower } = await startThree({ timeoutMs: long.ttlMs })
  const work = () => void network.isolate(follower.member.status.id)
  await expect(follower.withLock('lock', work, { ttlMs: 3000 })).resolves.toBeUndefined()
})

test('releases the lock although the first attempt is refused', async () => {
  const kv = await createCluster([1], { maxPendingBytes: 4096 }).open()
  const lock = await hold(kv)
  const flood = Promise.allSettled(Array.from({ length: 200 }, () => kv.delete('k')))
  await lock.finish()
  expect((await flood).at(-1)).toMatchObject({ reason: { code: 'HOLDFAST_OVERLOADED' } })
  await (await hold(kv, { ...long, timeoutMs: 30_000 })).finish()
})

test('aborts the holder when its member stops for good', async () => {
  const { follower, other } = await startThree()
  const lock = await hold(follower)
  await other.member.members.remove(follower.member.status.id)
  expect(await aborted(lock.signal)).toBeInstanceOf(LockLostError)
  await expect(lock.finish()).rejects.toThrow(LockLostError)
})

test('reports a lock that ran out while its work blocked the event loop', async () => {
  const kv = await createCluster([1]).open()
  const now = performance.now.bind(performance)
  // Time passes, but no timer fires.
  const block = () => void vi.spyOn(performance, 'now').mockImplementation(() => now() + 500)
  await expect(kv.withLock('lock', block, { ttlMs: 500 })).rejects.toThrow(LockLostError)
})

test('releases the lock if the work throws, and prefers its error unless the signal caused it', async () => {
  const kv = await createCluster([1]).open()
  await expect(kv.withLock('lock', () => Promise.reject('failed'), long)).rejects.toBe('failed')
  const interrupted = async ({ signal }: { signal: AbortSignal }) => {
    await deleteKey(kv)
    await setTimeout(long.ttlMs, undefined, { signal })
  }
  await expect(kv.withLock('lock', interrupted, { ttlMs: 1000 })).rejects.toThrow(LockLostError)
})

test('ends the wait on a timeout or a signal, and passes the signal on to the work', async () => {
  const kv = await createCluster([1]).open()
  const controller = new AbortController()
  const lock = await hold(kv, { ...long, signal: controller.signal })
  await expect(hold(kv, { timeoutMs: 1 })).rejects.toThrow(MemberTimeoutError)
  const waiting = hold(kv, { signal: controller.signal })
  controller.abort('enough')
  await expect(waiting).rejects.toBe('enough')
  expect(lock.signal.reason).toBe('enough')
  await untilQueued(kv, 1)
  await lock.finish()
  await untilQueued(kv, 0)
})

test('leaves no lock behind, whenever the caller gives up', async () => {
  const kv = await createCluster([1]).open()
  await kv.member.ready()
  for (let turns = 0, outcome = 'enough'; outcome === 'enough'; turns++) {
    const controller = new AbortController()
    const attempt = kv.withLock('lock', () => 'done', { ...long, signal: controller.signal }).catch(String)
    for (let turn = 0; turn < turns; turn++) await setImmediate()
    controller.abort('enough')
    outcome = await attempt
    await kv.withLock('lock', () => undefined, long)
  }
})

test('on close, aborts the holder and the waiters, and keeps the key while the work may run', async () => {
  const { open } = createCluster([1], { timeoutMs: 5000 })
  const kv = await open()
  const lock = await hold(kv)
  await Promise.all([expect(hold(kv)).rejects.toThrow(ClosedError), kv.close()])
  expect(lock.signal.reason).toBeInstanceOf(ClosedError)
  await expect(hold(kv)).rejects.toThrow(ClosedError)
  expect(await queueOf(await open())).toMatchObject([{ createRevision: lock.fencingToken }])
  await expect(lock.finish()).rejects.toThrow(LockLostError)
})

test('ignores the keys that only begin with the name of the lock', async () => {
  const kv = await createCluster([1]).open()
  await kv.put('lock/data', 'v')
  await kv.withLock('lock/other', async () => (await hold(kv)).finish(), long)
})

test('rejects invalid arguments and a full store without calling the work', async () => {
  const kv = await createCluster([1]).open()
  const work = vi.fn()
  for (const call of [
    () => kv.withLock('', work),
    () => kv.withLock('lock\0other', work),
    () => kv.withLock('n'.repeat(988), work),
    () => kv.withLock('lock', { ttlMs: 1000 } as never),
    () => kv.withLock('lock', work, { ttlMs: 99 }),
    () => kv.withLock('lock', work, { ttlMs: 2 ** 31 }),
    () => kv.withLock('lock', work, { timeoutMs: 2 ** 31 }),
    () => kv.withLock('lock', work, { ttl: 1000 } as never),
    () => kv.withLock('lock', work, { signal: true as never }),
  ])
    await expect(call(), String(call)).rejects.toThrow(InvalidArgumentError)
  await kv.setQuota(1)
  await expect(kv.withLock('lock', work)).rejects.toThrow(QuotaExceededError)
  expect(work).not.toHaveBeenCalled()
})
