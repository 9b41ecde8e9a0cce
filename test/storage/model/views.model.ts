/** A view reads through the page cache, so it can see commits that a power failure takes back. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  type LogOp,
  type LogStore,
  type LogView,
  openLog,
  openLogView,
  openSharedLog,
  SharedJournal,
} from '../../../src/api/holdfast.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { Path } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { openSharedJournalView } from '../../../src/storage/log/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const journals = {
  'a journal': {
    open(fileSystem: SimulatedDisk) {
      const log = openLog('/log', { fileSystem, create: true, segmentBytes: 4096 })
      return { log, close: () => log.close() }
    },
    view: (fileSystem: SimulatedDisk): LogView => openLogView('/log', { fileSystem }),
  },
  'a shared journal': {
    open(fileSystem: SimulatedDisk) {
      const journal = SharedJournal.open('/log', { fileSystem, create: true, segmentBytes: 32_768 })
      return { log: openSharedLog(journal, 'a', { create: true }), close: () => journal.close() }
    },
    view: (fileSystem: SimulatedDisk): LogView =>
      openSharedJournalView(new Path('/log', fileSystem)).openLog('a'),
  },
}

const step = fc.record({
  kind: fc.constantFrom('append', 'append', 'replace', 'jump', 'trim'),
  bytes: fc.constantFrom(1, 1, 3000, 20_000),
  isAwaited: fc.boolean(),
})

function opOf(log: LogStore, kind: string, entries: Uint8Array[]): LogOp {
  const last = Math.max(log.firstIndex, log.compactedIndex, log.nextIndex - 1)
  if (kind === 'append') return { kind, entries }
  if (kind === 'replace') return { kind: 'replaceSuffix', from: last, entries }
  return kind === 'trim' ? { kind, upTo: last } : { kind: 'setCompactedIndex', index: log.nextIndex + 2 }
}

test.for(Object.entries(journals))(
  'what a view of %s calls durable survives a power failure',
  async ([, { open, view }]) => {
    const history = fc.array(step, { minLength: 3, maxLength: 8 })
    const property = fc.property(fc.nat(), history, async (seed, steps) => {
      const disk = new SimulatedDisk({ seed })
      const { log, close } = open(disk)
      const moments: [visible: SimulatedDisk, surviving: SimulatedDisk][] = []
      disk.onCall = ({ path }) => {
        if (path.includes('segment-')) moments.push([disk.kill(), disk.crash({ unsynced: 'lost' })])
        return undefined
      }
      const writes: Promise<void>[] = []
      for (const [at, { kind, bytes, isAwaited }] of steps.entries()) {
        writes.push(log.write([opOf(log, kind, [Buffer.alloc(bytes, at)])]))
        if (isAwaited) await Promise.all(writes)
      }
      await Promise.all(writes)
      const { nextIndex } = log
      close()
      disk.onCall = undefined
      expect(view(disk).durableIndex).toBe(nextIndex)
      for (const [visible, surviving] of moments) {
        const [seen, kept] = [view(visible), view(surviving)]
        expect(seen.durableIndex).toBeLessThanOrEqual(kept.nextIndex)
        for (const { index, value } of seen.entries(undefined, seen.durableIndex))
          expect(compareBytes(value, kept.get(index) ?? Buffer.of())).toBe(0)
      }
    })
    await fc.assert(property, propertyParameters(10))
  },
)

test('a view of an open log knows the commits that a later one proves durable', async () => {
  const fileSystem = new SimulatedDisk()
  using log = openLog('/log', { fileSystem, create: true })
  for (const byte of [1, 2, 3]) await log.write([{ kind: 'append', entries: [Buffer.of(byte)] }])
  expect(openLogView('/log', { fileSystem: fileSystem.kill() }).durableIndex).toBeGreaterThanOrEqual(2)
})
