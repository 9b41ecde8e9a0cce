/** The writer accepts only what the reader can read, at sizes that take seconds. */
import { expect, test } from 'vitest'
import {
  InvalidArgumentError,
  MemoryLog,
  openLog,
  openSharedLog,
  SharedJournal,
} from '../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { maxLogValueBytes } from '../../src/storage/log/packed-entries.ts'
import { MemoryNode } from '../storage/raft/fixtures.ts'

const data = Buffer.from('data')
const entry = (index: number, term = 1) => ({ index, term, kind: 'command', data }) as const

test('a table of 200,000 terms is written and read', () => {
  const store = new MemoryLog()
  const entries = Array.from({ length: 200_000 }, (_, at) => entry(at + 1, at + 1))
  new MemoryNode(store).saveSync({ hardState: { currentTerm: entries.length, votedFor: undefined }, entries })
  using recovered = new MemoryNode(store.crash())
  expect(recovered.log.entry(123_456).term).toBe(123_456)
})

test('rejects a segment or a commit that recovery could not read', () => {
  const fileSystem = new SimulatedDisk()
  expect(() => openLog('/log', { fileSystem, create: true, segmentBytes: 2 ** 31 })).toThrow(
    InvalidArgumentError,
  )
  using log = new MemoryLog()
  const entries = Array<Uint8Array>(8).fill(new Uint8Array(maxLogValueBytes))
  expect(() => log.writeSync([{ kind: 'append', entries }])).toThrow('Split the commit')
  const value = Buffer.alloc(4096)
  const keys = Array.from(
    { length: 60_000 },
    (_, key) => ({ kind: 'setMeta', key: `${key}`, value }) as const,
  )
  expect(() => log.writeSync(keys)).toThrow('Delete metadata keys')
  using journal = SharedJournal.open('/shared', { fileSystem, create: true })
  expect(() => openSharedLog(journal, 'a', { create: true }).writeSync(keys)).toThrow(
    'Remove logs or metadata keys',
  )
  log.writeSync([{ kind: 'append', entries: [data] }])
  expect(log.crash().nextIndex).toBe(1)
})
