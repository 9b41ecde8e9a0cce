/** Changes the limit on open files while a log is busy. That may reject or delay a write, but never poison the log. */

import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { type LogOp, openLog } from '../../../src/api/holdfast.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'

/** What docs/appendix/limits.md says. */
const descriptors = { atRest: 3, busy: 10, forValues: 5, toProceed: 2 }

const writeFields = {
  /** Many small keys enlarge the reserve, and a large value needs a file of its own. */
  content: fc.constantFrom('entry', 'entry', 'value', 'keys'),
  bytes: fc.constantFrom(10, 3000, 5000),
  ticks: fc.constantFrom(0, 0, 1, 3, 30),
}

const step = fc.record({
  method: fc.constantFrom('write', 'write', 'write', 'writeSync', 'stage', 'flushSync'),
  ...writeFields,
  /** The descriptors that the rest of the process leaves free from now on. */
  free: fc.option(fc.constantFrom(0, 0, 1, 2, 3, 100), { freq: 2 }),
})

function opsOf({ content, bytes }: { content: string; bytes: number }, at: number): LogOp[] {
  const value = Buffer.alloc(bytes, at)
  const marker = { kind: 'setMeta', key: `${at}`, value: Uint8Array.of(at) } as const
  if (content === 'entry') return [marker, { kind: 'append', entries: [value] }]
  const count = content === 'keys' ? 4 : 1
  return [
    marker,
    ...Array.from({ length: count }, (_, key) => ({ kind: 'setMeta', key: `${at}.${key}`, value }) as const),
  ]
}

test('a lack of descriptors rejects or delays a write, and poisons nothing', async () => {
  const unreached = new Set(['rejected', 'delayed'])
  const history = fc.noBias(fc.array(step, { maxLength: 30, size: 'max' }))
  const property = fc.property(fc.nat(), history, async (seed, steps) => {
    const disk = modelDisk({ seed, delayTicks: seed % 3 })
    const log = openLog('/log', { fileSystem: disk, segmentBytes: 4096, create: true })
    let limit = Number.POSITIVE_INFINITY
    disk.onCall = ({ syscall }) =>
      syscall === 'open' && disk.openFiles >= limit ? { kind: 'error', code: 'EMFILE' } : undefined
    const accepted = new Set<number>()
    const writes: Promise<void>[] = []
    for (const [at, step] of steps.entries()) {
      const { method, free, ticks } = step
      if (free !== null) limit = disk.openFiles + free
      const write = async (): Promise<void> => {
        await (method === 'flushSync' ? log.flushSync() : log[method](opsOf(step, at)))
        if (method !== 'flushSync') accepted.add(at)
      }
      writes.push(
        write().catch((error) => {
          expect(error).toMatchObject({ reason: 'no_descriptors', inDoubt: false })
          unreached.delete('rejected')
        }),
      )
      for (let tick = 0; tick < ticks; tick++) await setImmediate()
      if (ticks === 30) disk.advanceTime(500)
    }
    const flushed = log.flush()
    await disk.idle()
    for (let tick = 0; tick < 5; tick++) await setImmediate().then(() => disk.idle())
    if (log.hasPendingWrites) unreached.delete('delayed')
    limit = disk.openFiles + descriptors.toProceed
    await Promise.all([...writes, flushed])

    using recovered = openLog('/log', { fileSystem: disk.crash({ unsynced: 'lost' }) })
    const stored = [...steps.keys()].filter((at) => recovered.getMeta(`${at}`) !== undefined)
    expect(stored).toEqual([...accepted].sort((a, b) => a - b))
    expect(recovered.audit()).toEqual([])
    log.close()
  })
  await assertReaching(property, propertyParameters(30), () => [...unreached])
})

test('a log that is closed without free descriptors keeps its lock only while its I/O lasts', async () => {
  const history = fc.noBias(fc.array(fc.record(writeFields), { minLength: 1, maxLength: 4 }))
  const ending = fc.constantFrom('close', 'abort')
  const property = fc.property(fc.nat(), history, ending, async (seed, steps, end) => {
    const disk = modelDisk({ seed, delayTicks: seed % 3 })
    const log = openLog('/log', { fileSystem: disk, segmentBytes: 4096, create: true })
    const calls: Promise<void>[] = []
    for (const [at, step] of steps.entries()) {
      calls.push(log.write(opsOf(step, at)))
      for (let tick = 0; tick < step.ticks; tick++) await setImmediate()
    }
    disk.onCall = ({ syscall }) => (syscall === 'open' ? { kind: 'error', code: 'EMFILE' } : undefined)
    calls.push((async () => log[end]())())
    await Promise.allSettled(calls)
    await disk.idle()

    disk.onCall = undefined
    openLog('/log', { fileSystem: disk }).close()
  })
  // The close fails while a value file is being flushed.
  const largeValue = { content: 'value', bytes: 5000, ticks: 3 } as const
  await fc.assert(property, propertyParameters(30, [[1, [largeValue], 'close']]))
})

test('a burst that fills 100 segments needs no more descriptors than the docs say', async () => {
  const disk = new SimulatedDisk()
  using log = openLog('/log', { fileSystem: disk, segmentBytes: 4096, create: true })
  let peak = 0
  disk.onCall = ({ syscall }) => {
    if (syscall === 'open') peak = Math.max(peak, disk.openFiles + 1)
    return undefined
  }
  const value = Buffer.alloc(5000)
  await Promise.all(
    Array.from({ length: 100 }, (_, at) =>
      log.write([
        { kind: 'append', entries: [value] },
        { kind: 'setMeta', key: `${at % 2}`, value },
      ]),
    ),
  )
  await disk.idle()
  expect(peak).toBeLessThanOrEqual(descriptors.busy)
  expect(disk.openFiles).toBe(descriptors.atRest)
})

test('a burst of large values needs no more descriptors than the docs say, and two are enough', async () => {
  for (const free of [Number.POSITIVE_INFINITY, descriptors.toProceed]) {
    const disk = new SimulatedDisk()
    using log = openLog('/log', { fileSystem: disk, segmentBytes: 65_536, create: true })
    await disk.idle()
    const value = Buffer.alloc(5000)
    const writes = Array.from({ length: 20 }, (_, at) =>
      log.write([
        { kind: 'append', entries: [value] },
        { kind: 'setMeta', key: `${at}`, value },
      ]),
    )
    const limit = disk.openFiles + free
    let peak = 0
    disk.onCall = ({ syscall }) => {
      if (syscall !== 'open') return undefined
      peak = Math.max(peak, disk.openFiles + 1)
      return disk.openFiles >= limit ? { kind: 'error', code: 'EMFILE' } : undefined
    }
    await Promise.all(writes)
    expect(peak).toBeLessThanOrEqual(descriptors.busy + descriptors.forValues)
    using recovered = openLog('/log', { fileSystem: disk.crash({ unsynced: 'lost' }) })
    for (const at of writes.keys()) expect(recovered.getMeta(`${at}`)).toHaveLength(value.length)
  }
})

test.each([15, 16, 31, 32])(
  'a takeover that exhausts %i descriptors blocks no earlier write',
  async (limit) => {
    const disk = new SimulatedDisk()
    using log = openLog('/log', { fileSystem: disk, segmentBytes: 16_384, create: true })
    await disk.idle()
    disk.onCall = ({ syscall }) =>
      syscall === 'open' && disk.openFiles >= limit ? { kind: 'error', code: 'EMFILE' } : undefined
    const earlier = [log.write(opsOf({ content: 'value', bytes: 5000 }, 0))]
    for (let at = 1; at <= 20; at++)
      earlier.push(log.write([{ kind: 'append', entries: [Buffer.alloc(10_000)] }]))
    // This enlarges the reserve, so it first opens the 20 pending segments.
    const takeover = log.write(opsOf({ content: 'keys', bytes: 4000 }, 21))
    await expect(takeover).rejects.toMatchObject({ reason: 'no_descriptors', inDoubt: false })
    await Promise.all(earlier)
    await log.write([{ kind: 'setMeta', key: 'vote', value: Uint8Array.of(1) }])
  },
)

test('a segment that is ready does not take the descriptors that a pending value needs', async () => {
  const disk = new SimulatedDisk()
  using log = openLog('/log', { fileSystem: disk, segmentBytes: 16_384, create: true })
  const append = { kind: 'append', entries: [Buffer.alloc(10_000)] } as const
  for (let count = 0; count < 2; count++) {
    await log.write([append])
    await disk.idle()
  }
  const limit = disk.openFiles + 2
  let refusals = 0
  disk.onCall = ({ syscall }) => {
    if (syscall !== 'open' || disk.openFiles < limit) return undefined
    // A flush that waits for its own descriptors would retry forever.
    return { kind: 'error', code: ++refusals < 10 ? 'EMFILE' : 'EIO' }
  }
  await log.write([...opsOf({ content: 'value', bytes: 5000 }, 0), append])
})
