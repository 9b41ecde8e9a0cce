/** Both journals return views of one copy for each record. Each entry must behave as if it were a copy of its own. */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { type LogStore, openLog, openSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { thrownBy } from '../../support/thrown-by.ts'

const backends: Record<string, (fileSystem: SimulatedDisk) => { log: LogStore; owner: Disposable }> = {
  'a journal'(fileSystem) {
    const log = openLog('/log', { fileSystem, create: true })
    return { log, owner: log }
  },
  'a shared journal'(fileSystem) {
    const journal = SharedJournal.open('/log', { fileSystem, create: true })
    return { log: openSharedLog(journal, 'a', { create: true }), owner: journal }
  },
}

const commit = fc.record({
  kind: fc.constant('commit'),
  /** How many of the last entries it replaces. */
  replaced: fc.constantFrom(0, 0, 1, 3),
  sizes: fc.array(fc.constantFrom(0, 1, 256, 1000, 3000, 4095, 4096, 20_000), { maxLength: 12 }),
})
const read = fc.record({
  kind: fc.constant('read'),
  /** Relative to the end of the previous read. */
  offset: fc.oneof(fc.constantFrom(0, 0, -1), fc.integer({ min: -20, max: 20 })),
  count: fc.integer({ min: 1, max: 8 }),
  use: fc.constantFrom('keep', 'change', 'transfer'),
})

describe.for(Object.entries(backends))('%s', ([, open]) => {
  test('changing or transferring an entry affects no other entry and no later read', () => {
    const history = fc.array(fc.oneof(commit, read, read), { maxLength: 40, size: 'max' })
    const property = fc.property(history, (steps) => {
      const { log, owner } = open(new SimulatedDisk())
      using _ = owner
      const stored: Buffer[] = []
      const kept: [actual: Uint8Array, expected: Buffer][] = []
      let [position, serial] = [0, 0]
      for (const step of steps) {
        if (step.kind === 'commit') {
          const from = Math.max(0, stored.length - step.replaced)
          const entries = step.sizes.map((size) => Buffer.alloc(size, `entry ${serial++};`))
          log.writeSync([{ kind: 'replaceSuffix', from, entries }])
          stored.splice(from, step.replaced, ...entries)
          continue
        }
        const from = Math.min(Math.max(0, position + step.offset), stored.length)
        position = Math.min(from + step.count, stored.length)
        const entries = log.read(from, position)
        expect(entries).toHaveLength(position - from)
        for (const [at, entry] of entries.entries()) kept.push([entry, stored[from + at] as Buffer])
        if (entries.length === 0 || step.use === 'keep') continue
        const [last, expected] = kept.pop() as [Uint8Array, Buffer]
        expect(expected.equals(last)).toBe(true)
        if (step.use === 'change') last.fill(0xff)
        // If it is shared, Node.js 20 copies the buffer, and later versions refuse to transfer it.
        else thrownBy(() => structuredClone(last, { transfer: [last.buffer as ArrayBuffer] }))
      }
      expect(kept.findIndex(([actual, expected]) => !expected.equals(actual))).toBe(-1)
    })
    fc.assert(property, propertyParameters(60))
  })

  test('small entries share their memory, and an entry of 4 KiB owns it', () => {
    const { log, owner } = open(new SimulatedDisk())
    using _ = owner
    for (const size of [256, 4096])
      log.writeSync([{ kind: 'append', entries: Array(1000).fill(Buffer.alloc(size)) }])
    expect(new Set(log.read(0, 1000).map(({ buffer }) => buffer)).size).toBeLessThan(30)
    expect(new Set(log.read(1000, 2000).map(({ buffer }) => buffer.byteLength))).toEqual(new Set([4096]))
  })
})

test('a shared journal reads a record once, whatever the order in which its entries are asked for', async () => {
  const disk = new SimulatedDisk()
  using journal = SharedJournal.open('/log', { fileSystem: disk, create: true, segmentBytes: 32_768 })
  const log = openSharedLog(journal, 'a', { create: true })
  while (log.nextIndex < 200)
    await log.write([{ kind: 'append', entries: Array(10).fill(Buffer.alloc(1000)) }])
  await disk.idle()
  let reads = 0
  disk.onCall = ({ syscall }) => {
    if (syscall === 'read') reads += 1
    return undefined
  }
  for (const index of [5, 5, 4, 9, 0, 1, 1]) log.get(index)
  expect(reads).toBe(1)
})
