/** Checks the leases of the timestamp oracle on a fake clock, where their boundaries can be hit exactly. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Oracle } from '../../examples/timestamp-oracle/oracle.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

/** Members that share a log. Each believes that it leads, as a deposed leader does until it finds out. */
function createCluster() {
  const { machine } = new Oracle()
  const log = { entries: 0, replyMs: 0, losesReply: false }
  const member = {
    status: { role: 'leader' },
    async propose(size: number) {
      const result = machine.apply(size, { time: Date.now() })
      log.entries += 1
      if (log.losesReply) throw new Error('outcome unknown')
      await sleep(log.replyMs)
      return result
    },
  }
  const start = (): (() => Promise<bigint>) => {
    const oracle = new Oracle()
    return () => oracle.next(member)
  }
  return { log, start }
}

async function finish<T>(request: Promise<T>): Promise<T> {
  await vi.runAllTimersAsync()
  return await request
}

test('ten requests a second share one log entry for each lease', async () => {
  const { log, start } = createCluster()
  const take = start()
  for (let request = 0; request < 100; request++) {
    await finish(take())
    await vi.advanceTimersByTimeAsync(100)
  }
  expect(log.entries).toBe(5)
})

test('a deposed leader never serves its window after its successor has served a later one', async () => {
  const { start } = createCluster()
  const [deposed, successor] = [start(), start()]
  await finish(deposed())
  const timestamp = await finish(successor())
  expect(await finish(deposed())).toBeGreaterThan(timestamp)
})

test('a successor also waits for the old lease if the outcome of its first reservation is unknown', async () => {
  const { log, start } = createCluster()
  const [deposed, successor] = [start(), start()]
  await finish(deposed())
  log.losesReply = true
  await expect(successor()).rejects.toThrow('outcome unknown')
  log.losesReply = false
  const timestamp = await finish(successor())
  expect(await finish(deposed())).toBeGreaterThan(timestamp)
})

test('a reservation that resolves late answers its own request, but none that began after a takeover', async () => {
  const { log, start } = createCluster()
  const [paused, successor] = [start(), start()]
  log.replyMs = 60_000
  const late = paused()
  log.replyMs = 0
  const timestamp = await finish(successor())
  expect(await late).toBeLessThan(timestamp)
  expect(await finish(paused())).toBeGreaterThan(timestamp)
})

test('timestamps increase when the wall clock jumps in either direction', async () => {
  const { start } = createCluster()
  const members = [start(), start()]
  let previous = 0n
  // In 2500, the time in microseconds exceeds the safe integers.
  for (const year of ['2030', '1990', '2500', '2030'])
    for (const take of members.flatMap((member) => [member, member])) {
      vi.setSystemTime(new Date(year))
      const timestamp = await finish(take())
      expect(timestamp).toBeGreaterThan(previous)
      previous = timestamp
    }
})
