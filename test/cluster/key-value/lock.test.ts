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
import { QuotaExceededError } from '../../../src/kv/index.ts'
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
    expect(await all[0]?.get('lock')).toBeUndefined()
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
  const expireAt = async () => (await kv.get('lock'))?.expireAt ?? 0
  const first = await expireAt()
  failpoints.arm('log.commit.before', '1*return(EIO)')
  await vi.waitFor(async () => expect(await expireAt()).toBeGreaterThan(first + 6000), 60_000)
  expect(lock.signal.aborted).toBe(false)
  await lock.finish()
})

test.for([
  ['deleted', (kv: KeyValue) => kv.delete('lock')],
  ['replaced', (kv: KeyValue) => kv.put('lock', 'thief')],
  ['expired by a clock that jumps', async () => advanceWallClock(2 * long.ttlMs)],
] as const)('reports a lock whose key was %s', async ([, interfere]) => {
  const kv = await createCluster([1]).open()
  const unaware = await hold(kv)
  await interfere(kv)
  await expect(unaware.finish()).rejects.toThrow(LockLostError)

  await kv.delete('lock')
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
  // Revisions 2 and 3 are the slow grant and its release.
  expect(await kv.withLock('lock', ({ fencingToken }) => fencingToken, { ttlMs: 3000 })).toBeGreaterThan(3)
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
  expect(await Promise.all(calls)).toEqual(calls.map((_, position) => 2 * position + 1))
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

test('aborts the holder when its member stops', async () => {
  const kv = await createCluster([1]).open()
  const lock = await hold(kv)
  await kv.member.close()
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
    await kv.delete('lock')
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
  expect(await kv.get('lock')).toBeDefined()
  await lock.finish()
  expect(await kv.get('lock')).toBeUndefined()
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
  const { open } = createCluster([1])
  const kv = await open()
  const lock = await hold(kv)
  await Promise.all([expect(hold(kv)).rejects.toThrow(ClosedError), kv.close()])
  expect(lock.signal.reason).toBeInstanceOf(LockLostError)
  await expect(hold(kv)).rejects.toThrow(ClosedError)
  expect(await (await open()).get('lock')).toBeDefined()
  await expect(lock.finish()).rejects.toThrow(LockLostError)
})

test('ignores the keys that only begin with the name of the lock', async () => {
  const kv = await createCluster([1]).open()
  await kv.put('lock/data', 'v')
  await (await hold(kv)).finish()
})

test('rejects invalid arguments and a full store without calling the work', async () => {
  const kv = await createCluster([1]).open()
  const work = vi.fn()
  for (const call of [
    () => kv.withLock('', work),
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
