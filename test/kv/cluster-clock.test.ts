import { expect, test } from 'vitest'
import { ClusterClock } from '../../src/kv/index.ts'

test('now() goes on from the last clock of the log, by the time since this node leads', () => {
  let monotonicMs = 500.4
  const clock = new ClusterClock(() => monotonicMs)
  clock.becomeLeader(10_000)
  expect(clock.now()).toBe(10_000)
  monotonicMs += 250.9
  expect(clock.now()).toBe(10_250)
})

test('now() stands still when its source goes back, and ends where integers do', () => {
  let monotonicMs = 0
  const clock = new ClusterClock(() => monotonicMs)
  clock.becomeLeader(Number.MAX_SAFE_INTEGER - 1)
  monotonicMs = -50
  expect(clock.now()).toBe(Number.MAX_SAFE_INTEGER - 1)
  monotonicMs = 1000
  expect(clock.now()).toBe(Number.MAX_SAFE_INTEGER)
})

test('now() is refused to a node that does not lead, also after it has', () => {
  const clock = new ClusterClock()
  expect(() => clock.now()).toThrow(expect.objectContaining({ code: 'HOLDFAST_INVALID_ARGUMENT' }))
  clock.becomeLeader(0)
  expect(clock.isLeading).toBe(true)
  clock.stepDown()
  expect(() => clock.now()).toThrow(expect.objectContaining({ code: 'HOLDFAST_INVALID_ARGUMENT' }))
})

/** A lease of `ttlMs` while nobody writes and each leader leads for `reignMs`: when it ended, and how many entries that took. */
function leaseUnder(
  ttlMs: number,
  reignMs: number,
): { readonly endedAfterMs: number; readonly ticks: number } {
  let now = 0
  let applied = 0
  let ticks = 0
  const state = {
    applied: () => ({ clock: applied }),
    leases: { nextExpiry: () => (applied >= ttlMs ? undefined : ttlMs) },
  }
  let clock = new ClusterClock(() => now)
  clock.becomeLeader(0)
  while (applied < ttlMs && now < 20 * ttlMs) {
    now += 1000
    const tick = clock.tick(state)
    if (tick !== undefined) {
      ticks += 1
      applied = tick.time ?? 0
    }
    if (now % reignMs !== 0) continue
    clock = new ClusterClock(() => now)
    clock.becomeLeader(applied)
  }
  return { endedAfterMs: now, ticks }
}

const [minute, hour] = [60_000, 3_600_000]

test.each([
  ['a minute', minute, 10_000],
  ['an hour', hour, 20 * minute],
  ['a day', 24 * hour, 23 * hour],
  ['a day, with leaders that last 4 minutes', 24 * hour, 4 * minute],
  ['an hour, with leaders that last 3 seconds', hour, 3000],
])('tick() ends a lease of %s though nobody writes and leaders change', (_, ttlMs, reignMs) => {
  expect(leaseUnder(ttlMs, reignMs).endedAfterMs).toBeLessThanOrEqual(2 * ttlMs)
})

test('tick() costs a leader that stays less than 400 entries a day', () => {
  expect(leaseUnder(24 * hour, Number.POSITIVE_INFINITY).ticks).toBeLessThan(400)
})

test('tick() asks for nothing on a follower, without leases, and while its last one is on the way', () => {
  let now = 0
  const clock = new ClusterClock(() => now)
  const leasedUntil = (expireAt: number | undefined) => ({
    applied: () => ({ clock: 0 }),
    leases: { nextExpiry: () => expireAt },
  })
  expect(clock.tick(leasedUntil(5000))).toBeUndefined()
  clock.becomeLeader(0)
  now = 10_000
  expect(clock.tick(leasedUntil(undefined))).toBeUndefined()
  expect(clock.tick(leasedUntil(5000))).toStrictEqual({ time: 10_000, command: { kind: 'noop' } })
  now = 10_999
  expect(clock.tick(leasedUntil(5000))).toBeUndefined()
  now = 11_000
  expect(clock.tick(leasedUntil(5000))).toBeDefined()
})
