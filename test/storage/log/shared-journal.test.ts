/** The calls of a shared journal, and its rare states. `test/storage/model` has its generated tests. */
import { Registry } from 'prom-client'
import { describe, expect, test, vi } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  ClosedError,
  CorruptionError,
  InvalidArgumentError,
  LogLockedError,
  LogNotFoundError,
  type LogStore,
  listSharedLogs,
  openLog,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
  type SharedJournalOptions,
} from '../../../src/api/holdfast.ts'
import { createMetrics } from '../../../src/api/metrics.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { MemorySnapshotStore, RaftStorage } from '../../../src/api/raft.ts'
import { Path, readFileSync } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { failuresIn, seriesWith } from '../../metrics/scrape.ts'

const create = { create: true }
const segmentBytes = 16_384
const noSpace = expect.objectContaining({ reason: 'no_space', inDoubt: false })
const append = (text: string, bytes = text.length) =>
  [{ kind: 'append', entries: [Buffer.alloc(bytes, text)] }] as const
const textAt = (log: LogStore, index: number) => Buffer.from(log.get(index) ?? []).toString()

function setUp(options: SharedJournalOptions = {}) {
  const disk = new SimulatedDisk()
  const open = (more: SharedJournalOptions = {}) =>
    SharedJournal.open('/j', { fileSystem: disk, segmentBytes, ...options, ...more })
  const journal = open(create)
  const segments = () => new Path('/j', disk).names().filter((name) => name.startsWith('segment-'))
  /** Returns the path and the offset of the first bytes that spell `text`. */
  const find = (text: string): [path: string, offset: number] => {
    const offsetIn = (name: string) => readFileSync(new Path(`/j/${name}`, disk)).indexOf(text)
    const name = segments().find((segment) => offsetIn(segment) >= 0) ?? expect.unreachable()
    return [`/j/${name}`, offsetIn(name)]
  }
  return { disk, open, journal, segments, find, log: (name: string) => openSharedLog(journal, name, create) }
}

/** Writes `count` segments, in each of which the quiet log has a few entries. */
function interleave(busy: LogStore, quiet: LogStore, count: number, bytes = segmentBytes): void {
  for (let at = 0; at < 5 * count; at++) {
    busy.writeSync(append('b', Math.floor(bytes / 6)))
    quiet.writeSync(append(`quiet ${quiet.nextIndex}.`))
  }
}

async function settle(disk: SimulatedDisk): Promise<void> {
  for (let turn = 0; turn < 300; turn++) await disk.idle().then(() => new Promise(setImmediate))
}

describe('named logs', () => {
  test('are created only on request, listed, and opened once at a time', () => {
    const { journal, log } = setUp()
    expect(() => openSharedLog(journal, 'a')).toThrow(LogNotFoundError)
    log('b').close()
    const a = log('a')
    expect([listSharedLogs(journal), a.name]).toEqual([['a', 'b'], `${journal.directory}#a`])
    expect(() => openSharedLog(journal, 'a')).toThrow(LogLockedError)
    expect(() => removeSharedLog(journal, 'a')).toThrow(LogLockedError)
    expect(() => removeSharedLog(journal, 'c')).toThrow(LogNotFoundError)
  })

  test('reject invalid arguments', () => {
    const { journal, open } = setUp()
    for (const call of [
      () => openSharedLog(journal, 'a b', create),
      () => openSharedLog(journal, 'a', { creat: true } as never),
      () => openSharedLog({} as never, 'a'),
      () => removeSharedLog(journal, ''),
      () => open({ segmentBytes: 4096 }),
    ])
      expect(call).toThrow(InvalidArgumentError)
  })

  test('are closed with their journal, which flushes their deferred operations', () => {
    const { disk, journal, log, open } = setUp({ segmentBytes: 2 ** 20 })
    const a = log('a')
    for (const each of [a, ...Array.from({ length: 50 }, (_, at) => log(`${at}`))])
      each.defer([{ kind: 'setCompactedIndex', index: 7 }])
    const before = disk.flushes
    journal.close()
    expect(disk.flushes - before).toBeLessThan(5)
    a.close()
    for (const call of [() => a.nextIndex, () => listSharedLogs(journal), () => log('a')])
      expect(call).toThrow(ClosedError)
    expect(openSharedLog(open(), 'a').compactedIndex).toBe(7)
  })

  test('cannot be written from inside the commit of another', () => {
    const failpoints = new FailpointRegistry()
    const { log } = setUp({ failpoints })
    const [a, b] = [log('a'), log('b')]
    failpoints.arm('log.commit.inside', () =>
      expect(() => b.writeSync(append('b'))).toThrow(InvalidArgumentError),
    )
    a.writeSync(append('a'))
    expect([a.nextIndex, b.nextIndex]).toEqual([1, 0])
  })
})

test('a shared journal is never created implicitly, has one owner, and is not a log', () => {
  const { disk, open, journal } = setUp()
  const fileSystem = disk
  expect(open).toThrow(LogLockedError)
  journal.close()
  expect(() => openLog('/j', { fileSystem, ...create })).toThrow('another kind of store: a shared journal')
  expect(() => SharedJournal.open('/log', { fileSystem })).toThrow(LogNotFoundError)
  openLog('/log', { fileSystem, ...create }).close()
  expect(() => SharedJournal.open('/log', { fileSystem, ...create })).toThrow('another kind of store: a log')
})

test('the writes of a turn share one flush, which none of them waits for on the event loop', async () => {
  const { disk, log } = setUp({ segmentBytes: 2 ** 20 })
  const logs = Array.from({ length: 100 }, (_, at) => log(`${at}`))
  await disk.idle()
  const before = disk.flushes
  const written = Promise.all(logs.map((each) => each.write(append('a'))))
  expect(disk.flushes).toBe(before)
  await written
  expect(disk.flushes).toBe(before + 1)
})

test('a failed flush poisons every log, says so, and shows in a scrape', async () => {
  const registry = new Registry()
  const { disk, log } = setUp({ observer: createMetrics({ registry }) })
  const [a, b] = [log('a'), log('b')]
  disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'error', code: 'EIO' } : undefined)
  await expect(a.write(append('a'))).rejects.toMatchObject({ reason: 'io', inDoubt: true })
  expect(() => b.nextIndex).toThrow('So are all logs of its shared journal')
  expect(await failuresIn(registry)).toContain('1 append io')
  expect((await registry.metrics()).match(/^holdfast_failed\{.* 1$/gm)).toHaveLength(3)
})

test('a log reports the commits that another has flushed, also if the program never yields', async () => {
  const onOperation = vi.fn()
  const { journal, log } = setUp()
  const [a, b] = [openSharedLog(journal, 'a', { create: true, observer: { onOperation } }), log('b')]
  for (let count = 0; count < 3; count++) {
    a.stage(append('a'))
    expect(onOperation).toHaveBeenCalledTimes(count)
    b.writeSync(append('b'))
  }
  await Promise.resolve()
  expect(onOperation).toHaveBeenCalledTimes(3)
})

test('the metrics drop the series of a removed log', async () => {
  const registry = new Registry()
  const { journal, log } = setUp({ observer: createMetrics({ registry }) })
  const gone = log('gone')
  expect(() => gone.writeSync([{ kind: 'trim', upTo: -1 }])).toThrow()
  gone.close()
  expect(await seriesWith(registry, '#gone')).not.toEqual([])
  removeSharedLog(journal, 'gone')
  expect(await seriesWith(registry, '#gone')).toEqual([])
})

describe('rewriting', () => {
  test('frees the segments of a quiet log without any further write', async () => {
    const { disk, log, segments } = setUp()
    const [busy, quiet] = [log('busy'), log('quiet')]
    interleave(busy, quiet, 50)
    await busy.write([{ kind: 'trim', upTo: busy.nextIndex }])
    await settle(disk)
    for (let round = 0; round < 3; round++) disk.advanceTime(600_000)
    await settle(disk)
    expect(segments().length).toBeLessThan(10)
    expect([textAt(quiet, 0), textAt(quiet, 249)]).toEqual(['quiet 0.', 'quiet 249.'])
  })

  test('keeps pace with a program that never yields, and writes less than 1.5 bytes for each byte', () => {
    const { disk, log } = setUp({ segmentBytes: 2 ** 17 })
    const [busy, quiet] = [log('busy'), log('quiet')]
    let writtenBytes = 0
    disk.onCall = ({ syscall, range }) => {
      if (syscall === 'write' && range !== undefined) writtenBytes += range.to - range.from
      return undefined
    }
    for (let round = 0; round < 100; round++) {
      interleave(busy, quiet, 1, 2 ** 17)
      busy.writeSync([{ kind: 'trim', upTo: busy.nextIndex }])
    }
    expect(busy.stats().usedBytes).toBeLessThan(6 * 2 ** 17)
    expect(writtenBytes).toBeLessThan((1.5 * 500 * 2 ** 17) / 6)
  })

  test('keeps pace with segments that votes fill, and that one entry keeps alive', () => {
    const { log } = setUp()
    const [voter, quiet] = [log('voter'), log('quiet')]
    for (let round = 0; round < 40; round++) {
      for (let count = 0; count < 40; count++)
        voter.stage([{ kind: 'setMeta', key: 'vote', value: new Uint8Array(300) }])
      quiet.writeSync(append('q'))
    }
    expect(quiet.stats().usedBytes).toBeLessThan(6 * segmentBytes)
  })

  test('in the background also frees the segments that are sealed after it has begun', async () => {
    const { disk, log } = setUp()
    const [busy, quiet] = [log('busy'), log('quiet')]
    for (const count of [5, 30]) {
      interleave(busy, quiet, count)
      busy.writeSync([{ kind: 'trim', upTo: busy.nextIndex }])
    }
    await settle(disk)
    expect(quiet.stats().usedBytes).toBeLessThan(8 * segmentBytes)
  })

  // A damaged header or label hides the record from the search for live ones.
  test.each([
    ['entry', 0],
    ['label', 76],
    ['header', 100],
  ])(
    'reports a segment with a corrupt %s once, keeps it, and rewrites the others',
    async (_, bytesBefore) => {
      const onFailure = vi.fn()
      const { disk, log, find } = setUp({ observer: { onFailure } })
      const [busy, quiet] = [log('busy'), log('quiet')]
      interleave(busy, quiet, 30)
      const [path, entryOffset] = find('quiet 7.')
      const offset = entryOffset - bytesBefore
      disk.flipBit(path, offset)
      // Until then, it has more live entries than the others, and is not the first choice.
      for (let round = 0; round < 10; round++) {
        await busy.write([{ kind: 'trim', upTo: busy.nextIndex }])
        await settle(disk)
        interleave(busy, quiet, 3)
      }
      expect(onFailure.mock.calls).toMatchObject([[{ operation: 'rewrite', reason: 'corrupt' }]])
      expect(onFailure.mock.calls[0]?.[0].error.message).toContain('Repair only the logs')
      expect(() => quiet.get(7)).toThrow(CorruptionError)
      expect(quiet.stats().usedBytes).toBeLessThan(15 * segmentBytes)
      disk.flipBit(path, offset)
      expect(textAt(quiet, 7)).toBe('quiet 7.')
    },
  )
})

test("a write that another log's flush has made durable is reported, even if its log is then aborted", async () => {
  const onOperation = vi.fn()
  const { journal, log } = setUp()
  const [a, b] = [openSharedLog(journal, 'a', { ...create, observer: { onOperation } }), log('b')]
  const written = a.write(append('a'))
  b.writeSync(append('b'))
  a.abort()
  await written
  expect(onOperation).toHaveBeenCalledOnce()
})

test('a rewrite reads only the stripes with live records, although they start in the middle of a dead one', () => {
  const { disk, log } = setUp({ segmentBytes: 2 ** 20 })
  const [busy, quiet] = [log('busy'), log('quiet')]
  for (let count = 0; count < 24; count++) {
    for (let each = 0; each < 10; each++) busy.writeSync(append('b', 25_000))
    quiet.writeSync(append(`quiet ${count}.`))
  }
  let bytesRead = 0
  disk.onCall = ({ syscall, range }) => {
    if (syscall === 'read' && range !== undefined) bytesRead += range.to - range.from
    return undefined
  }
  for (let count = 0; count < 100; count++)
    busy.writeSync([...append('b', 25_000), { kind: 'trim', upTo: busy.nextIndex }])
  expect(quiet.stats().usedBytes).toBeLessThan(3.1 * 2 ** 20)
  expect(bytesRead).toSatisfy((bytes) => bytes > 0 && bytes < 24 * 24 * 1024)
  for (let index = 0; index < 24; index++) expect(textAt(quiet, index)).toBe(`quiet ${index}.`)
})

describe('a corrupt record', () => {
  /** Seals the tail, and closes the journal. */
  function seal(journal: SharedJournal): void {
    const filler = openSharedLog(journal, 'filler', create)
    for (let count = 0; count < 3; count++) filler.writeSync(append('f', 9000))
    journal.close()
  }

  test('is not replaced by the entry that it has replaced, and fails no other entry', () => {
    const { disk, journal, log, find, open } = setUp()
    const a = log('a')
    for (const text of ['kept', 'old']) a.writeSync(append(text))
    a.writeSync([{ kind: 'replaceSuffix', from: 1, entries: [Buffer.from('replacement')] }])
    seal(journal)
    disk.flipBit(...find('replacement'))
    const onFailure = vi.fn()
    const reopened = openSharedLog(open({ observer: { onFailure } }), 'a')
    expect(() => reopened.get(1)).toThrow(CorruptionError)
    expect(onFailure.mock.calls).toMatchObject([[{ operation: 'read', reason: 'corrupt' }]])
    expect([reopened.nextIndex, textAt(reopened, 0)]).toEqual([2, 'kept'])
  })

  test('is not replaced by that of an earlier log of the same name, even after a restart in between', () => {
    const { disk, journal, log, find, open } = setUp()
    log('keeper').writeSync(append('keeps the segment alive'))
    log('filler').close()
    const first = log('a')
    first.writeSync(append('earlier'))
    first.close()
    removeSharedLog(journal, 'a')
    seal(journal)
    const second = open()
    openSharedLog(second, 'a', create).writeSync(append('later'))
    seal(second)
    disk.flipBit(...find('later'))
    expect(() => openSharedLog(open(), 'a').get(0)).toThrow(CorruptionError)
  })

  test('without live entries does not keep its segment from being rewritten', () => {
    const { disk, journal, log, find, open } = setUp()
    log('quiet').writeSync(append('quiet'))
    log('busy').writeSync([...append('trimmed'), { kind: 'trim', upTo: 1 }])
    seal(journal)
    const [path, offset] = find('trimmed')
    disk.flipBit(path, offset)
    const reopened = open()
    removeSharedLog(reopened, 'filler')
    const [busy, quiet] = [openSharedLog(reopened, 'busy'), openSharedLog(reopened, 'quiet')]
    for (let round = 0; round < 20; round++) {
      interleave(busy, quiet, 1)
      busy.writeSync([{ kind: 'trim', upTo: busy.nextIndex }])
    }
    reopened.close()
    expect(disk.statSync(path)).toBeUndefined()
  })

  test('in a missing segment fails the open, unless that is allowed', () => {
    const { disk, journal, log, find, open } = setUp()
    log('a').writeSync(append('lost'))
    seal(journal)
    disk.unlinkSync(find('lost')[0])
    expect(open).toThrow(CorruptionError)
    expect(open).toThrow(/allowMissingSegments.*Repair only the logs/)
    const allowed = open({ allowMissingSegments: true })
    for (const name of listSharedLogs(allowed)) removeSharedLog(allowed, name)
    allowed.close()
    expect(listSharedLogs(open())).toEqual([])
  })
})

describe('on a full disk', () => {
  function fill(disk: SimulatedDisk, write: () => void): void {
    disk.capacityBytes = 0
    expect(() => {
      for (;;) write()
    }).toThrow(noSpace)
  }

  test('each of hundreds of groups casts its first vote and many more, whatever metadata the others add', async () => {
    const { disk, log } = setUp()
    const rafts = Array.from(
      { length: 100 },
      (_, at) => new RaftStorage({ log: log(`raft-${at}`), snapshots: new MemorySnapshotStore() }),
    )
    const acceptors = Array.from({ length: 100 }, (_, at) => new PaxosStorage({ log: log(`paxos-${at}`) }))
    const greedy = log('greedy')
    await disk.idle()
    fill(disk, () => greedy.writeSync(append('g', 5000)))
    let keys = 0
    fill(disk, () => greedy.writeSync([{ kind: 'setMeta', key: `${keys++}`, value: new Uint8Array(300) }]))
    for (let round = 1; round <= 40; round++)
      await Promise.all([
        ...rafts.map((raft) => raft.save({ hardState: { currentTerm: round, votedFor: 'n'.repeat(200) } })),
        ...acceptors.map((paxos) =>
          paxos.batch(() => paxos.setPromise({ configId: 1, n: round, priority: 0, pid: 1 })),
        ),
      ])
    expect(rafts.map(({ hardState }) => hardState?.currentTerm)).toEqual(Array(100).fill(40))
  })

  test('appends resume after a trim, although others take all freed space, and metadata has taken all its room', async () => {
    const { disk, log } = setUp({ segmentBytes: 2 ** 16 })
    const [busy, quiet] = [log('busy'), log('quiet')]
    interleave(busy, quiet, 5, 2 ** 16)
    await disk.idle()
    fill(disk, () => interleave(busy, quiet, 1, 2 ** 16))
    let keys = 0
    fill(disk, () => busy.writeSync([{ kind: 'setMeta', key: `${keys++}`, value: Buffer.of(1) }]))
    for (let round = 0; round < 20; round++) {
      busy.defer([{ kind: 'trim', upTo: busy.nextIndex }])
      quiet.writeSync(append('q'))
      interleave(busy, quiet, 1, 2 ** 16)
    }
    expect(textAt(quiet, 0)).toBe('quiet 0.')
  })

  test('appends resume after a trim of the one large entry of each record', async () => {
    const { disk, log } = setUp({ segmentBytes: 2 ** 18 })
    const logs = Array.from({ length: 50 }, (_, at) => log(`${at}`))
    const entries = [Buffer.alloc(15_000), ...Array(19).fill(Buffer.of(1))]
    for (const each of logs) each.writeSync([{ kind: 'append', entries }])
    const other = log('other')
    await disk.idle()
    fill(disk, () => other.writeSync(append('o', 5000)))
    for (const each of logs) each.writeSync([{ kind: 'trim', upTo: 1 }])
    for (let count = 0; count < 100; count++) other.writeSync(append('o', 5000))
  })

  test('a trim can shrink a large value, as a purge does with the terms of Raft', () => {
    const { disk, log } = setUp({ segmentBytes: 2 ** 17 })
    const logs = Array.from({ length: 30 }, (_, at) => log(`${at}`))
    const terms = (bytes: number) =>
      ({ kind: 'setMeta', key: 'terms', value: new Uint8Array(bytes) }) as const
    for (const each of logs) each.writeSync([terms(6000), ...append('a')])
    disk.capacityBytes = 0
    logs[0]?.writeSync([terms(4000), { kind: 'trim', upTo: 1 }])
    expect(logs[0]?.firstIndex).toBe(1)
  })

  test('logs can replace large values, and that does not enlarge the segments afterward', async () => {
    const { disk, log } = setUp({ segmentBytes: 2 ** 18 })
    const logs = Array.from({ length: 20 }, (_, at) => log(`${at}`))
    const snapshot = { kind: 'setMeta', key: 'snapshot', value: new Uint8Array(7000) } as const
    for (const each of logs) each.writeSync([snapshot, ...append('a')])
    await disk.idle()
    disk.capacityBytes = 0
    await Promise.all(logs.map((each) => each.write([snapshot, { kind: 'trim', upTo: 1 }])))
    disk.capacityBytes = Number.POSITIVE_INFINITY
    log('new')
    expect(disk.statSync('/j/reserve-0000000001')?.size).toBe(2 ** 18)
    await Promise.all(logs.map((each) => each.write([snapshot])))
    expect(new Path('/j', disk).names().filter((name) => name.startsWith('value-'))).toHaveLength(20)
  })

  test('appends resume after a trim that concerns only the tail', async () => {
    const { disk, log } = setUp()
    const [busy, quiet] = [log('busy'), log('quiet')]
    await disk.idle()
    for (let count = 0; count < 8; count++) quiet.writeSync(append('q', 1900))
    disk.capacityBytes = 0
    quiet.writeSync(append('q', 1900))
    fill(disk, () => busy.writeSync(append('b', 1900)))
    busy.writeSync([{ kind: 'trim', upTo: busy.nextIndex }])
    busy.writeSync(append('b', 5000))
    expect(quiet.read(0, 9)).toHaveLength(9)
  })
})

test('a close that finds no descriptor for a staged value fails in doubt', () => {
  const disk = new SimulatedDisk()
  const journal = SharedJournal.open('/node', { fileSystem: disk, create: true, segmentBytes: 65_536 })
  openSharedLog(journal, 'a', { create: true }).stage([
    { kind: 'setMeta', key: 'a', value: Buffer.alloc(5000) },
  ])
  disk.onCall = ({ syscall }) => (syscall === 'open' ? { kind: 'error', code: 'EMFILE' } : undefined)
  expect(() => journal.close()).toThrow(expect.objectContaining({ reason: 'no_descriptors', inDoubt: true }))
})
