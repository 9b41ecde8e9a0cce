import {
  closeSync,
  cpSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { ClosedError, InvalidArgumentError } from 'holdfast'
import { FailpointRegistry } from 'holdfast/failpoints'
import type { KeyValueStore } from 'holdfast/kv'
import { describe, expect, vi } from 'vitest'
import { takeEvents } from '../../../test/state/kv/watch-events.ts'
import { type KeyValue, type MemberEvent, MemberTimeoutError, QuotaExceededError } from '../../src/index.ts'
import { forEachProtocol, engineTest as test } from '../engines/engine-test.ts'
import { advanceWallClock, createCluster, startThree } from './key-value-cluster.ts'

const hourMs = 3_600_000

/** Writes many times the size of an empty snapshot, so that a small `snapshotAfterBytes` causes a purge. */
async function churn(kv: KeyValue): Promise<void> {
  for (let round = 0; round < 30; round++) await kv.put('filler', 'v'.repeat(30_000))
}

test('puts, gets, scans and deletes strings and bytes', async () => {
  const kv = await createCluster([1]).open()
  const results = await Promise.all([
    kv.put('a/1', 'é'),
    kv.put(Buffer.from('a/2'), Uint8Array.of(255)),
    kv.put('b', ''),
  ])
  expect(results.map(({ revision }) => revision)).toEqual([1, 2, 3])
  expect(await kv.get('a/1')).toEqual({
    key: Buffer.from('a/1'),
    value: Buffer.from('é'),
    createRevision: 1,
    modRevision: 1,
  })
  const { next } = await kv.scan({ prefix: 'a/', limit: 1 })
  expect(await kv.scan({ prefix: 'a/', gte: next })).toMatchObject({
    entries: [{ value: Buffer.of(255) }],
    next: undefined,
  })
  expect((await kv.scan({ lt: 'b', reverse: true })).entries.map(({ key }) => `${key}`)).toEqual([
    'a/2',
    'a/1',
  ])
  const remove = () => kv.delete('b', { idempotencyKey: 'once' })
  expect([await remove(), await remove()]).toEqual(
    Array(2).fill({ ok: true, code: 'OK', changed: true, revision: 4 }),
  )
  expect(await kv.get('b')).toBeUndefined()
})

test('lets only the holder renew or release a lock, and fences it after the TTL', async () => {
  const kv = await createCluster([1]).open()
  const acquire = (holder: string) => kv.compareAndSwap('lock', null, holder, { ttlMs: hourMs })
  expect(await Promise.all([acquire('a'), acquire('b')])).toMatchObject([
    { ok: true, revision: 1 },
    { ok: false },
  ])
  expect(await kv.touch('lock', 2 * hourMs, { expected: 'a' })).toMatchObject({ ok: true })
  advanceWallClock(3 * hourMs)
  expect(await acquire('b')).toMatchObject({ ok: true, revision: 4 })
  expect(await kv.touch('lock', 1, { expected: 'a' })).toMatchObject({ code: 'CAS_MISMATCH' })
  expect(await kv.delete('lock', { expected: 'a' })).toMatchObject({ code: 'CAS_MISMATCH' })
  expect(await kv.delete('lock', { expected: 'b' })).toMatchObject({ changed: true })
})

for (const backend of ['file', 'lmdb'] as const)
  test(`${backend}: refuses only the writes that grow the store beyond its quota`, async () => {
    const { open, state } = createCluster([1], { backend })
    const first = await open()
    await Promise.all([
      first.put('a', '1234'),
      first.put('b', '1234'),
      first.put('c', '1234', { ttlMs: hourMs }),
    ])
    await first.setQuota(9)
    await first.member.snapshot()
    await first.close()
    rmSync(state, { recursive: true })

    const kv = await open()
    expect(kv.store.size()).toMatchObject({ bytes: 15, quotaBytes: 9 })
    await expect(kv.put('a', '12345')).rejects.toThrow(QuotaExceededError)
    await expect(kv.compareAndSwap('d', null, '')).rejects.toThrow(QuotaExceededError)
    await kv.put('a', 'same')
    await kv.delete('b')
    expect((await kv.scan({ maxBytes: 9 })).entries.map(({ value }) => `${value}`)).toEqual(['same'])
    advanceWallClock(2 * hourMs)
    await kv.put('d', '123')
    await expect(kv.put('e', '')).rejects.toThrow(QuotaExceededError)
    await expect(kv.setQuota(-1)).rejects.toThrow(InvalidArgumentError)
    await kv.setQuota(0)
    await kv.put('e', '')
  })

test('rejects invalid requests without proposing them', async () => {
  const kv = await createCluster([1]).open()
  for (const call of [
    () => kv.put('', 'v'),
    () => kv.put('k'.repeat(1025), 'v'),
    () => kv.put('k', 7 as never),
    () => kv.put('\ud800', 'v'),
    () => kv.put('k', Buffer.alloc(4 * 2 ** 20)),
    () => kv.put('k', 'v', { ttlMs: 0 }),
    () => kv.put('k', 'v', { ttl: 5 } as never),
    () => kv.touch('k', undefined as never),
    () => kv.compareAndSwap('k', undefined as never, 'v'),
    () => kv.scan({ limit: 0 }),
    () => kv.watch('', { maxBufferBytes: 0 }).next(),
    // This used to encode to an entry that no member could decode.
    () => kv.member.propose({ kind: 'delete', key: Buffer.from('k'), ttlMs: 5 } as never),
    () => createCluster([1], { backend: 'rocks' as never }).open(),
    () => createCluster([1], { unknown: 1 } as never).open(),
  ])
    await expect(call(), String(call)).rejects.toThrow(InvalidArgumentError)
  expect(await kv.member.propose({ kind: 'delete', key: Buffer.alloc(70_000) })).toMatchObject({
    code: 'KEY_TOO_LONG',
    revision: 1,
  })
})

describe.each(['wall', 'uptime'] as const)('with the %s clock', (clock) => {
  forEachProtocol((protocol, test) => {
    test('expires a key written on a follower in an otherwise idle cluster', async () => {
      const { all, follower } = await startThree({ protocol, clock })
      const watches = all.map((kv) => kv.watch())
      await Promise.all(watches.map((events) => events.next()))
      await follower.put('k', 'v', { ttlMs: 100 })
      for (const events of watches) expect(await takeEvents(events, 2)).toEqual(['1 put k=v', '1 expire k'])
      expect(await follower.get('k')).toBeUndefined()
    })
  })

  test.each(['file', 'lmdb'] as const)(
    `${clock === 'wall' ? 'runs' : 'pauses'} TTLs during downtime: %s`,
    async (backend) => {
      const { open } = createCluster([1], { clock, backend })
      const before = await open()
      await before.put('short', 'v', { ttlMs: hourMs })
      await before.put('long', 'v', { ttlMs: 3 * hourMs })
      await before.close()
      advanceWallClock(2 * hourMs)
      const after = await open()
      const keys = async () => (await after.scan()).entries.map(({ key }) => `${key}`)
      const expected = clock === 'wall' ? ['long'] : ['long', 'short']
      expect(await keys()).toEqual(expected)
      await after.delete('other')
      expect(await keys()).toEqual(expected)
    },
  )
})

forEachProtocol((protocol, test) => {
  test('resets a watch after a snapshot install, and reaches equal digests on mixed backends', async () => {
    const { all, network, follower, other } = await startThree({
      protocol,
      snapshotAfterBytes: 1000,
      maxRetainedLogBytes: 1,
    })
    await other.put('w/old', 'v')
    const events = follower.watch('w/')
    expect(await takeEvents(events, 1)).toEqual(['1 reset w/old=v'])
    network.isolate(follower.member.status.id)
    await other.delete('w/old')
    await other.put('w/new', 'v', { ttlMs: hourMs })
    await churn(other)
    // A Paxos session that outlasted the partition would retransmit the entries, and no snapshot would be needed.
    await vi.waitFor(() => expect(follower.member.status.leader).toBeUndefined(), 60_000)
    network.heal()
    expect(await takeEvents(events, 1)).toEqual(['33 reset w/new=v'])
    await follower.put('w/next', 'v')
    expect(await takeEvents(events, 1)).toEqual(['34 put w/next=v'])
    const digests = await Promise.all(all.map((kv) => kv.digest()))
    expect(new Set(digests.map(({ rollingChecksum, sha256 }) => `${rollingChecksum} ${sha256}`)).size).toBe(1)
  })
})

/** Flips a bit in every copy of `text` in a member's state, whichever files hold it. */
function corruptState(directory: string, text: string): void {
  const state = join(directory, 'state')
  for (const name of readdirSync(state, { recursive: true, encoding: 'utf8' })) {
    const path = join(state, name)
    if (!statSync(path).isFile()) continue
    const bytes = readFileSync(path)
    for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1)) {
      const file = openSync(path, 'r+')
      writeSync(file, Buffer.of(bytes.readUInt8(at) ^ 1), 0, 1, at)
      closeSync(file)
    }
  }
}

forEachProtocol((protocol, test) => {
  test.for([
    ['lmdb', 'running', 1],
    ['lmdb', 'stopped', 1],
    ['file', 'stopped', 2],
  ] as const)(
    'repairs a corrupt %s state of a %s member, from a peer that writes no copy',
    async ([, when, id]) => {
      const events: MemberEvent[] = []
      const { open, home } = createCluster([1, 2, 3], { protocol, onEvent: (event) => events.push(event) })
      const all = await Promise.all([open(1), open(2), open(3)])
      let victim = all[id - 1] as KeyValue
      await victim.put('lock/report', 'first holder')
      const { sha256 } = await victim.digest()
      if (when === 'stopped') await victim.close()
      corruptState(join(home, `${id}`), 'lock/report')
      if (when === 'stopped') victim = await open(id)
      await expect(victim.get('lock/report')).rejects.toThrow(/corrupt/)
      await vi.waitFor(() => expect(events).toContainEqual({ kind: 'reopened' }), 60_000)
      expect(await victim.compareAndSwap('lock/report', null, 'second holder')).toMatchObject({ ok: false })
      expect(await victim.digest()).toMatchObject({ sha256 })
      expect(events.filter(({ kind }) => kind === 'repaired')).toHaveLength(1)
      // A founder keeps the snapshot of its first entry.
      expect(readdirSync(join(home, '3', 'snapshots'))).toHaveLength(1)
      expect(readdirSync(join(home, `${3 - id}`, 'snapshots'))).toHaveLength(1)
    },
  )
})

test('a watch ends when its member diverges, because it will not reopen', async () => {
  const { follower, other } = await startThree({ onEvent: () => undefined })
  const watch = follower.watch('unused')
  await watch.next()
  const diverged = { cause: { code: 'HOLDFAST_STATE_DIVERGED' } }
  const ended = expect(watch.next()).rejects.toMatchObject(diverged)
  vi.spyOn(follower.store as KeyValueStore, 'checksum').mockReturnValue(1)
  await other.put('k', 'v')
  await ended
  await expect(follower.member.ready()).rejects.toMatchObject(diverged)
})

test('ends a watch on close, and throws if the member stops for another reason', async () => {
  const { open } = createCluster([1])
  const closing = await open()
  const ended = closing.watch()
  await ended.next()
  expect((await Promise.all([ended.next(), closing.close()]))[0].done).toBe(true)
  const { follower, other } = await startThree()
  const stopped = follower.watch()
  await stopped.next()
  const removal = other.member.members.remove(follower.member.status.id)
  await Promise.all([expect(stopped.next()).rejects.toThrow(ClosedError), removal])
})

forEachProtocol((protocol, test) => {
  test('a watch and `ready` outlast a failed write', async () => {
    const failpoints = new FailpointRegistry()
    const kv = await createCluster([1], { protocol, failpoints, onEvent: () => undefined }).open()
    const events = kv.watch('w/')
    await kv.put('w/a', '1')
    expect(await takeEvents(events, 1)).toEqual(['1 reset w/a=1'])
    const next = events.next()
    failpoints.arm('log.commit.before', '1*return(EIO)')
    await expect(kv.put('k', 'v')).rejects.toThrow()
    expect(kv.member.status.state).toBe('failed')
    await kv.member.ready()
    expect((await next).value).toMatchObject({ kind: 'reset', entries: [{ key: Buffer.from('w/a') }] })
    await kv.put('w/b', '2')
    expect((await events.next()).value).toMatchObject({ kind: 'put', key: Buffer.from('w/b') })
  })

  test('a watch and `ready` wait for a quorum for longer than `timeoutMs`', async () => {
    const { open } = createCluster([1, 2, 3], { protocol, timeoutMs: 1000 })
    const first = await open(1)
    const waiting = Promise.all([first.watch().next(), first.member.ready()])
    await expect(first.get('k', { timeoutMs: 1500 })).rejects.toMatchObject({ code: 'HOLDFAST_NO_QUORUM' })
    await Promise.all([open(2), open(3)])
    expect((await waiting)[0].value).toMatchObject({ kind: 'reset' })
  })

  test('the status survives JSON', async () => {
    const { all } = await startThree({ protocol })
    const leader = all.find(({ member }) => member.status.role === 'leader') as KeyValue
    const { status } = leader.member
    const parsed = JSON.parse(JSON.stringify(status))
    expect(parsed).toEqual({ ...status })
    expect(parsed.members).toEqual({ 1: 'member-1:1', 2: 'member-2:1', 3: 'member-3:1' })
    expect(Object.keys(parsed.progress)).toEqual(['1', '2', '3'])
  })
})

test('`ready` rejects on its time limit, on its signal, and when the member closes', async () => {
  const { member } = await createCluster([1, 2, 3]).open()
  const late = member.ready({ timeoutMs: 1 })
  await expect(late).rejects.toThrow(MemberTimeoutError)
  await expect(late).rejects.toThrow('Its state is no-leader')
  await expect(member.ready({ signal: AbortSignal.abort('enough') })).rejects.toBe('enough')
  await expect(member.ready({ timeout: 1 } as never)).rejects.toThrow(InvalidArgumentError)
  await Promise.all([expect(member.ready()).rejects.toThrow(ClosedError), member.close()])
  await expect(member.ready()).rejects.toThrow(ClosedError)
})

describe.each(['file', 'lmdb'] as const)('the state directory of the %s backend', (backend) => {
  test('resumes without a snapshot, and is rebuilt from one if it is lost', async () => {
    const failpoints = new FailpointRegistry()
    const { open, state } = createCluster([1], { backend, failpoints })
    const kv = await open()
    await kv.put('before', 'v')
    await kv.member.snapshot()
    await kv.put('after', 'v')
    const { sha256, rollingChecksum } = await kv.digest()
    await kv.close()
    const restores = failpoints.arm('state.install.publish', () => undefined)
    for (const expected of [0, 1]) {
      const reopened = await open()
      expect(await reopened.digest()).toMatchObject({ sha256, rollingChecksum })
      expect(restores.hits).toBe(expected)
      await reopened.close()
      rmSync(state, { recursive: true })
    }
  })

  test('is named if it is corrupt, and is rebuilt once it has been removed', async () => {
    const { open, state } = createCluster([1], { backend })
    const kv = await open()
    await kv.put('key', 'v')
    await kv.close()
    truncateSync(join(state, backend === 'file' ? 'segment-0000000001' : 'CURRENT'))
    await expect(open()).rejects.toThrow(`is corrupt: in the state directory ${state}`)
    rmSync(state, { recursive: true })
    expect(await (await open()).get('key')).toMatchObject({ modRevision: 1 })
  })

  test('is reported as lost if the log was purged, and is not replaced by that of another node', async () => {
    const [own, foreign] = [
      createCluster([1], { backend, snapshotAfterBytes: 1000 }),
      createCluster([1], { backend }),
    ]
    const kv = await own.open()
    await churn(kv)
    await kv.close()
    await (await foreign.open()).close()
    rmSync(own.state, { recursive: true })
    await expect(own.open()).rejects.toThrow(/no local snapshot covers the gap/)
    rmSync(own.state, { recursive: true })
    cpSync(foreign.state, own.state, { recursive: true })
    await expect(own.open()).rejects.toMatchObject({ code: 'HOLDFAST_IDENTITY_MISMATCH' })
  })
})

test('aborts a watch, get or scan that is waiting for a quorum', async () => {
  const kv = await createCluster([1, 2, 3], { timeoutMs: 2000 }).open()
  const controller = new AbortController()
  const { signal } = controller
  const calls = Promise.allSettled([
    kv.watch('', { signal }).next(),
    kv.get('k', { signal }),
    kv.scan({ signal }),
  ])
  controller.abort('enough')
  expect(await calls).toEqual(Array(3).fill({ status: 'rejected', reason: 'enough' }))
})
