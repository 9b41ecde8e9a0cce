/** A program that makes only blocking calls gives background work no chance to release anything. */
import { setImmediate } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { type LogStore, openLog, openSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'

const segmentBytes = 16_384
const options = { create: true, segmentBytes }
const journals: Record<string, (fileSystem: SimulatedDisk) => LogStore> = {
  'a log': (fileSystem) => openLog('/store', { ...options, fileSystem }),
  'a shared journal': (fileSystem) =>
    openSharedLog(SharedJournal.open('/store', { ...options, fileSystem }), 'log', { create: true }),
}

describe.each(Object.entries(journals))('%s', (_, open) => {
  test.each([
    ['one segment for each flush', 1, false],
    ['several segments for each flush', 4, false],
    ['one segment for each flush, while a write is in flight', 1, true],
  ])('keeps its descriptors and its size with %s', async (_, segments, isInFlight) => {
    const disk = new SimulatedDisk()
    const log = open(disk)
    await disk.idle()
    const vote = log.write([{ kind: 'setMeta', key: 'vote', value: Uint8Array.of(1) }])
    await (isInFlight ? setImmediate() : vote)
    expect(log.hasPendingWrites).toBe(isInFlight)
    for (let round = 0; round < 30; round++) {
      for (let count = 0; count < segments; count++)
        log.stage([
          { kind: 'trim', upTo: log.nextIndex },
          { kind: 'append', entries: [Buffer.alloc(12_000)] },
        ])
      log.flushSync()
      expect(disk.openFiles).toBeLessThanOrEqual(10)
      expect(disk.usedBytes).toBeLessThanOrEqual((9 + segments) * segmentBytes)
    }
    await vote
    await disk.idle()
    expect(open(disk.crash({ unsynced: 'lost' })).read(log.firstIndex, log.nextIndex)).toHaveLength(1)
  })
})

test('segments of different sizes, which cannot be recycled, are deleted as fast as they are filled', () => {
  const disk = new SimulatedDisk()
  using log = openLog('/store', { ...options, fileSystem: disk })
  for (let round = 0; round < 20; round++) {
    for (let count = 0; count < 3; count++)
      log.stage([
        { kind: 'trim', upTo: log.nextIndex },
        { kind: 'append', entries: [Buffer.alloc(20_000 + 8 * log.nextIndex)] },
      ])
    log.flushSync()
  }
  expect(disk.usedBytes).toBeLessThanOrEqual(12 * segmentBytes)
})
