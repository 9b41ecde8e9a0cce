import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { openLog } from '../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { captureStderr } from '../support/capture-stderr.ts'

const site = 'log.journal.write'
const append = [{ kind: 'append', entries: [Buffer.from('a')] }] as const
const heldAt = (registry: FailpointRegistry) => registry.sites().find(({ name }) => name === site)?.held

describe('the registry', () => {
  test.each<[string, (registry: FailpointRegistry, closing: AbortController) => unknown]>([
    ['release()', (registry) => registry.release(site)],
    ['disarm()', (registry) => registry.disarm(site)],
    ['disarmAll()', (registry) => registry.disarmAll()],
    ['rearming', (registry) => registry.arm(site, 'pause')],
    ['the release signal', (_, closing) => closing.abort()],
  ])('%s releases every paused operation', async (_, release) => {
    const [registry, closing] = [new FailpointRegistry(), new AbortController()]
    registry.arm(site, 'pause')
    const reached = registry.whenHeld(site)
    const holds = [1, 2].map(() => registry.hitAsync(site, closing.signal))
    await Promise.all([reached, registry.whenHeld(site)])
    expect(heldAt(registry)).toBe(2)
    release(registry, closing)
    await Promise.all(holds)
    expect(heldAt(registry)).toBe(0)
  })

  test('delay(ms) holds an operation on a timer', async () => {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const registry = new FailpointRegistry()
    registry.arm(site, 'delay(500)')
    const hold = registry.hitAsync(site)
    vi.advanceTimersByTime(499)
    expect(heldAt(registry)).toBe(1)
    vi.advanceTimersByTime(1)
    await hold
    expect(vi.getTimerCount()).toBe(0)
  })

  test('hitAsync() returns no promise unless it holds', () => {
    const registry = new FailpointRegistry()
    expect(registry.hitAsync(site)).toBeUndefined()
    registry.arm(site, '1*off->1*return(EIO)->pause')
    expect([registry.hitAsync(site), registry.hitAsync(site)]).toEqual([undefined, { value: 'EIO' }])
    expect(registry.hitAsync(site, AbortSignal.abort())).toBeUndefined()
  })

  test('whenHeld() rejects for an aborted signal, a misspelled site and a synchronous site', async () => {
    const [registry, controller] = [new FailpointRegistry(), new AbortController()]
    const waiting = registry.whenHeld(site, { signal: controller.signal })
    controller.abort('enough')
    await expect(waiting).rejects.toBe('enough')
    await expect(registry.whenHeld('log.journal.wrte')).rejects.toThrow(
      expect.objectContaining({ code: 'FAILPOINT_UNKNOWN_SITE' }),
    )
    await expect(registry.whenHeld('log.read')).rejects.toThrow(
      expect.objectContaining({ code: 'FAILPOINT_CANNOT_HOLD' }),
    )
  })

  test('rejects settings that pause a synchronous site, and arms none of them', () => {
    const registry = new FailpointRegistry()
    expect(() => registry.configure('log.open=off;log.read=pause')).toThrow(
      expect.objectContaining({ code: 'FAILPOINT_CANNOT_HOLD' }),
    )
    expect(registry.armedCount).toBe(0)
  })

  test("holds an operation at a program's own site, unless the hit is blocking", async () => {
    const registry = new FailpointRegistry()
    const reached = registry.whenHeld('own')
    registry.configure('own=pause')
    expect(() => registry.hit('own')).toThrow(expect.objectContaining({ code: 'FAILPOINT_CANNOT_HOLD' }))
    const hold = registry.hitAsync('own')
    await reached
    expect(registry.release('own')).toBe(1)
    await hold
  })
})

describe('a log', () => {
  function open(failpoints = new FailpointRegistry()) {
    const log = openLog('/log', { fileSystem: new SimulatedDisk(), create: true, failpoints })
    onTestFinished(() => log.close())
    return { log, failpoints }
  }

  test('reports a misspelled site in its own registry when it opens', () => {
    const failpoints = new FailpointRegistry({ environment: { FAILPOINTS: 'log.journal.wrte=pause' } })
    expect(() => open(failpoints)).toThrow('did you mean "log.journal.write"?')
  })

  describe.each([site, 'log.journal.flush'])('at %s', (site) => {
    test('rejects a blocking call that would pause, and changes nothing', () => {
      const { log, failpoints } = open()
      failpoints.arm(site, '1*off->pause')
      log.writeSync(append)
      expect(() => log.writeSync(append)).toThrow(expect.objectContaining({ code: 'FAILPOINT_CANNOT_HOLD' }))
      expect(log.nextIndex).toBe(1)
      log.stage(append)
      expect(() => log.flushSync()).toThrow(expect.objectContaining({ code: 'FAILPOINT_CANNOT_HOLD' }))
      failpoints.disarm(site)
      log.flushSync()
      expect(log.durableIndex).toBe(2)
    })

    test('is poisoned by an error in a blocking call', () => {
      const { log, failpoints } = open()
      failpoints.arm(site, '1*return(EIO)')
      expect(() => log.writeSync(append)).toThrow(expect.objectContaining({ reason: 'io', inDoubt: true }))
      expect(log.stats().isPoisoned).toBe(true)
    })

    test('does not acknowledge a write whose callback returns a promise', async () => {
      const { log, failpoints } = open()
      const stderr = captureStderr()
      failpoints.arm(site, () => Promise.resolve({ value: 'EIO' }) as never)
      await expect(log.write(append)).rejects.toThrow('returns a promise')
      expect(stderr()).toContain('returns a promise')
    })

    test('queues later writes behind a held one, until a blocking call makes all durable', async () => {
      const { log, failpoints } = open()
      failpoints.arm(site, '1*pause')
      const first = log.write(append)
      await failpoints.whenHeld(site)
      const second = log.write(append)
      expect([log.nextIndex, log.durableIndex]).toEqual([2, 0])
      log.flushSync()
      await Promise.all([first, second])
      expect(log.durableIndex).toBe(2)
    })
  })
})

test('close() skips a hold, but not an injected error', async () => {
  const failpoints = new FailpointRegistry()
  const log = openLog('/log', { fileSystem: new SimulatedDisk(), create: true, failpoints })
  failpoints.arm(site, 'return(EIO)')
  const written = log.write(append)
  expect(() => log.close()).toThrow(/EIO/)
  await expect(written).rejects.toMatchObject({ reason: 'io' })
})
