import { expect, test } from 'vitest'
import { ClusterClock } from '../../src/kv/index.ts'

test('now() adds the time since becoming leader to the last timestamp in the log', () => {
  let monotonicMs = 500.4
  const clock = new ClusterClock(() => monotonicMs)
  clock.becomeLeader(10_000)
  expect(clock.now()).toBe(10_000)
  monotonicMs += 250.9
  expect(clock.now()).toBe(10_250)
})

test('now() is clamped between the starting timestamp and MAX_SAFE_INTEGER', () => {
  let monotonicMs = 0
  const clock = new ClusterClock(() => monotonicMs)
  clock.becomeLeader(Number.MAX_SAFE_INTEGER - 1)
  monotonicMs = -50
  expect(clock.now()).toBe(Number.MAX_SAFE_INTEGER - 1)
  monotonicMs = 1000
  expect(clock.now()).toBe(Number.MAX_SAFE_INTEGER)
})

test('now() throws before becoming leader and after stepping down', () => {
  const clock = new ClusterClock()
  expect(() => clock.now()).toThrow(expect.objectContaining({ code: 'HOLDFAST_INVALID_ARGUMENT' }))
  clock.becomeLeader(0)
  expect(clock.isLeading).toBe(true)
  clock.stepDown()
  expect(() => clock.now()).toThrow(expect.objectContaining({ code: 'HOLDFAST_INVALID_ARGUMENT' }))
})

/** Simulates one key's TTL in an idle cluster whose leader changes every `termMs`. */
function simulateExpiry(
  ttlMs: number,
  termMs: number,
): { readonly expiredAfterMs: number; readonly ticks: number } {
  let now = 0
  let applied = 0
  let ticks = 0
  const state = {
    applied: () => ({ clock: applied }),
    expiries: { nextExpiry: () => (applied >= ttlMs ? undefined : ttlMs) },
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
    if (now % termMs !== 0) continue
    clock = new ClusterClock(() => now)
    clock.becomeLeader(applied)
  }
  return { expiredAfterMs: now, ticks }
}

const [minute, hour] = [60_000, 3_600_000]

test.each([
  ['a minute', minute, 10_000],
  ['an hour', hour, 20 * minute],
  ['a day', 24 * hour, 23 * hour],
  ['a day, with leaders that last 4 minutes', 24 * hour, 4 * minute],
  ['an hour, with leaders that last 3 seconds', hour, 3000],
])('tick() expires a key in an idle cluster with leader changes, given a TTL of %s', (_, ttlMs, termMs) => {
  expect(simulateExpiry(ttlMs, termMs).expiredAfterMs).toBeLessThanOrEqual(2 * ttlMs)
})

test('tick() proposes fewer than 400 entries per day under a stable leader', () => {
  expect(simulateExpiry(24 * hour, Number.POSITIVE_INFINITY).ticks).toBeLessThan(400)
})

test('tick() returns undefined on a follower, without TTLs, and until the next tick is due', () => {
  let now = 0
  const clock = new ClusterClock(() => now)
  const expiringAt = (expireAt: number | undefined) => ({
    applied: () => ({ clock: 0 }),
    expiries: { nextExpiry: () => expireAt },
  })
  expect(clock.tick(expiringAt(5000))).toBeUndefined()
  clock.becomeLeader(0)
  now = 10_000
  expect(clock.tick(expiringAt(undefined))).toBeUndefined()
  expect(clock.tick(expiringAt(5000))).toStrictEqual({ time: 10_000, command: { kind: 'noop' } })
  now = 10_999
  expect(clock.tick(expiringAt(5000))).toBeUndefined()
  now = 11_000
  expect(clock.tick(expiringAt(5000))).toBeDefined()
})
