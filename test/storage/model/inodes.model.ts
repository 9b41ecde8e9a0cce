/** A disk without inodes is full, although it reports free space. Only creating a file reveals that. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { SimulatedDisk } from '../../../src/api/disk.ts'
import {
  type LogOp,
  openLog,
  openSharedLog,
  SharedJournal,
  WriteFailedError,
} from '../../../src/api/holdfast.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'

const options = { create: true, segmentBytes: 65_536 }
const journals = {
  'a log'(fileSystem: SimulatedDisk) {
    const log = openLog('/store', { ...options, fileSystem })
    return { log, close: () => log.close() }
  },
  'a shared journal'(fileSystem: SimulatedDisk) {
    const journal = SharedJournal.open('/store', { ...options, fileSystem })
    return { log: openSharedLog(journal, 'log', { create: true }), close: () => journal.close() }
  },
}

const set = (key: string, bytes: number): LogOp => ({ kind: 'setMeta', key, value: Buffer.alloc(bytes) })

const step = fc.record({
  kind: fc.constantFrom('append', 'append', 'largeAppend', 'largeValue', 'keys', 'compact', 'vote'),
  method: fc.constantFrom('write', 'write', 'writeSync'),
  /** The write then comes in the same turn as the open, before any background work has ended. */
  reopens: fc.boolean(),
  /** The inodes that the store can use, including those that it frees. With 0, others take those too. */
  spareInodes: fc.constantFrom(0, 0, 0, 1, 2),
})

type Step = typeof step extends fc.Arbitrary<infer T> ? T : never
type Open = (typeof journals)[keyof typeof journals]

/** The open spends the last inode on a segment, which is too small for the keys and the last append together. */
const outgrownSegment: Step[] = [
  { kind: 'compact', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'keys', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'append', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'keys', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'append', method: 'write', reopens: true, spareInodes: 1 },
]

/** A shared journal fails to create a segment for the last append, frees an inode, and retries in the same call. */
const retriedAppend: Step[] = [
  { kind: 'keys', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'append', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'keys', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'append', method: 'write', reopens: false, spareInodes: 2 },
  { kind: 'append', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'compact', method: 'write', reopens: false, spareInodes: 0 },
  { kind: 'largeAppend', method: 'write', reopens: false, spareInodes: 1 },
]

const examples = [outgrownSegment, retriedAppend].map((steps): [number, Step[]] => [0, steps])

/**
 * A write may fail in doubt only if the segment that was being filled is too small for it. See "When can a
 * full disk poison the journal?" in docs/design.md. So on a copy of the disk that has inodes, the write must
 * enlarge that segment.
 */
async function expectLargerSegment(open: Open, disk: SimulatedDisk, ops: LogOp[]): Promise<void> {
  const copy = disk.crash({ unsynced: 'lost' })
  const names = copy.readdirSync('/store').map(({ name }) => name)
  const segments = names.filter((name) => name.startsWith('segment-')).sort()
  const segmentBytes = () => copy.statSync(`/store/${segments.at(-1)}`)?.size ?? 0
  const filledBytes = segmentBytes()
  const store = open(copy)
  await store.log.write(ops)
  expect(segmentBytes()).toBeGreaterThan(filledBytes)
  store.close()
}

test.each(Object.entries(journals))('without inodes, %s rejects writes, and still votes', async (_, open) => {
  const unreached = new Set(['append', 'largeAppend', 'largeValue', 'keys', 'in doubt'])
  const history = fc.noBias(fc.array(step, { maxLength: 30, size: 'max' }))
  const property = fc.property(fc.nat(), history, async (seed, steps) => {
    const disk = modelDisk({ seed })
    let store = open(disk)
    store.log.writeSync([set('snapshot', 5000)])
    const names = () => disk.readdirSync('/store').map(({ name }) => `/store/${name}`)
    let maxNames = 0
    disk.onCall = ({ syscall, path }) => {
      if (syscall !== 'open' || !path.startsWith('/store/')) return undefined
      const existing = names()
      const canOpen = existing.includes(path) || existing.length < maxNames
      return canOpen ? undefined : { kind: 'error', code: 'ENOSPC' }
    }
    for (const [at, { kind, method, reopens, spareInodes }] of steps.entries()) {
      if (reopens) store.close()
      await disk.idle()
      maxNames = spareInodes && names().length + spareInodes
      if (reopens) store = open(disk)
      const { log } = store
      const acknowledged = log.nextIndex
      const isFilling = names().some((name) => name.startsWith('/store/new-'))
      const mayBeInDoubt = isFilling && method === 'write' && kind !== 'vote' && kind !== 'compact'
      const ops: Record<typeof kind, LogOp[]> = {
        append: [{ kind: 'append', entries: [Buffer.alloc(40_000)] }],
        largeAppend: [{ kind: 'append', entries: [Buffer.alloc(100_000)] }],
        largeValue: [set(`${at}`, 5000)],
        // These enlarge the reserve.
        keys: [0, 1, 2].map((key) => set(`${at}.${key}`, 4000)),
        compact: [set('snapshot', 5000), { kind: 'trim', upTo: log.nextIndex }],
        vote: [set('vote', 200)],
      }
      try {
        await log[method](ops[kind])
      } catch (error) {
        const inDoubt = mayBeInDoubt && error instanceof WriteFailedError && error.inDoubt
        expect(error).toMatchObject({ reason: 'no_space', inDoubt })
        unreached.delete(inDoubt ? 'in doubt' : kind)
        if (inDoubt) {
          store.close()
          await disk.idle()
          await expectLargerSegment(open, disk, ops[kind])
          store = open(disk)
          expect(store.log.nextIndex).toBe(acknowledged)
        }
      }
      await store.log.write([set('vote', 200), { kind: 'trim', upTo: 0 }])
    }
    const recovered = open(disk.crash({ unsynced: 'lost' }))
    expect(recovered.log.nextIndex).toBe(store.log.nextIndex)
    expect(recovered.log.getMeta('snapshot')).toHaveLength(5000)
    recovered.close()
    store.close()
  })
  await assertReaching(property, propertyParameters(10, examples), () => [...unreached])
})
