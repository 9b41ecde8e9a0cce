/** How often a member dials a peer, on a fake clock. */
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { Peer } from '../../src/tcp/peer.ts'

beforeEach(() => {
  vi.useFakeTimers()
  // Without jitter, each backoff has its full length.
  const random = vi.spyOn(Math, 'random').mockReturnValue(0)
  return () => {
    random.mockRestore()
    vi.useRealTimers()
  }
})

/** Dials a peer that completes each handshake. The link breaks after the next of `lifetimesMs`, or else at once. */
function dialPeer(lifetimesMs: number[] = []) {
  const pausesMs: number[] = []
  let brokenAtMs: number | undefined
  const peer = new Peer({
    address: 'peer:1',
    async listen(_signal, onReply) {
      if (brokenAtMs !== undefined) pausesMs.push(performance.now() - brokenAtMs)
      onReply('first process')
      const lifetimeMs = lifetimesMs.shift()
      if (lifetimeMs) await new Promise((resolve) => setTimeout(resolve, lifetimeMs))
      brokenAtMs = performance.now()
    },
    report: () => {},
  })
  onTestFinished(() => peer.close())
  return { peer, pausesMs }
}

test('backs off if each link breaks just after its handshake', async () => {
  const { pausesMs } = dialPeer()
  await vi.advanceTimersByTimeAsync(1700)
  expect(pausesMs).toEqual([100, 200, 400, 500, 500])
})

test('redials soon after a link that has lasted', async () => {
  const { pausesMs } = dialPeer([0, 0, 0, 1000])
  await vi.advanceTimersByTimeAsync(1800)
  expect(pausesMs).toEqual([100, 200, 400, 100])
})

test('a peer that keeps dialing ends only one backoff, until it restarts or a link lasts', async () => {
  const { peer, pausesMs } = dialPeer([0, 0, 0, 1000])
  const wakeAfter = async (ms: number, processId: string): Promise<void> => {
    await vi.advanceTimersByTimeAsync(ms)
    peer.wake(processId)
    await vi.advanceTimersByTimeAsync(0)
  }
  await wakeAfter(10, 'first process')
  await wakeAfter(10, 'first process')
  await wakeAfter(200, 'second process')
  await wakeAfter(1010, 'second process')
  expect(pausesMs).toEqual([10, 200, 10, 10])
})
