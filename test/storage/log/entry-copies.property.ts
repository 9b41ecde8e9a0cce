/** A backend lends the bytes of its entries, so whatever a caller gets must be a copy with a buffer of its own. */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { createCborCodec, openSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { MemorySnapshotStore, RaftStorage } from '../../../src/api/raft.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { logBackends } from '../../support/log-backends.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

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

const ownsMemory = (bytes?: Uint8Array) => bytes !== undefined && bytes.buffer.byteLength === bytes.length

describe.for(Object.entries(logBackends))('%s', ([, open]) => {
  test('changing or transferring an entry affects no other entry and no later read', async () => {
    const history = fc.array(fc.oneof(commit, read, read), { maxLength: 40, size: 'max' })
    const property = fc.property(history, (steps) => {
      const { log, owner } = open()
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
        expect(entries.filter(ownsMemory)).toHaveLength(position - from)
        for (const [at, entry] of entries.entries()) kept.push([entry, stored[from + at] as Buffer])
        if (entries.length === 0 || step.use === 'keep') continue
        const [last, expected] = kept.pop() as [Uint8Array, Buffer]
        expect(compareBytes(expected, last)).toBe(0)
        if (step.use === 'change') last.fill(0xff)
        else structuredClone(last, { transfer: [last.buffer as ArrayBuffer] })
      }
      expect(kept.findIndex(([actual, expected]) => compareBytes(expected, actual) !== 0)).toBe(-1)
    })
    await fc.assert(property, propertyParameters(60))
  })

  test('every other read of a log returns memory of its own', () => {
    const { log, owner } = open()
    using _ = owner
    log.writeSync([
      { kind: 'append', entries: [Buffer.of(1), Buffer.of(2)] },
      { kind: 'setMeta', key: 'a', value: Buffer.of(3) },
    ])
    const values = [log.get(0), log.getMeta('a'), ...Array.from(log.entries(), ({ value }) => value)]
    expect(values.map(ownsMemory)).toEqual([true, true, true, true])
  })

  test.for([false, true])('the data of Raft owns its memory (wrapped log: %s)', (isWrapped) => {
    const { log, owner } = open()
    using _ = owner
    if (isWrapped) log.read = log.read.bind(log)
    const storage = new RaftStorage({ log, snapshots: new MemorySnapshotStore() })
    storage.log.appendSync(
      [1, 2].map((index) => ({ index, term: 0, kind: 'command', data: Buffer.of(index) })),
    )
    const data = storage.log.entries(1, 3).map(({ data }) => new Uint8Array(data?.buffer as ArrayBuffer))
    expect(data).toEqual([Uint8Array.of(1), Uint8Array.of(2)])
  })

  test('each byte array in a CBOR entry owns its memory', () => {
    const { log, owner } = open()
    using _ = owner
    const storage = new PaxosStorage({ log }, { entryCodec: createCborCodec<Uint8Array[]>() })
    storage.appendEntry([Uint8Array.of(1), Buffer.of(2)])
    expect(storage.getSuffix(0).flat().map(ownsMemory)).toEqual([true, true])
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
