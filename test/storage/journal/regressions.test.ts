import { Registry } from 'prom-client'
import { expect, test, vi } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { CorruptionError, type LogOp, openLog, WriteFailedError } from '../../../src/api/holdfast.ts'
import { Path } from '../../../src/base/files/index.ts'
import { PurgeRefusedError } from '../../../src/base/index.ts'
import { verifyStores } from '../../../src/cli/check-stores.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { createMetrics } from '../../../src/metrics/index.ts'
import type { SetMetaOp } from '../../../src/storage/log/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { nodeWith, publish } from '../raft/fixtures.ts'

const options = { create: true, segmentBytes: 4096 }
const open = (fileSystem: SimulatedDisk) => openLog('/log', { ...options, fileSystem })
const append = (...texts: string[]): LogOp => ({
  kind: 'append',
  entries: texts.map((text) => Buffer.from(text)),
})
const largeValue = (fill: number): SetMetaOp => ({
  kind: 'setMeta',
  key: 'large',
  value: Buffer.alloc(5000, fill),
})
const firstSegment = '/log/segment-0000000001'
const eio = { kind: 'error', code: 'EIO' } as const

test('a read that continues past a truncation returns the new entry', () => {
  using log = open(new SimulatedDisk())
  log.writeSync([append('a', 'old')])
  log.writeSync([{ kind: 'replaceSuffix', from: 1, entries: [] }])
  log.get(0)
  log.writeSync([append('new')])
  expect(Buffer.from(log.get(1) ?? []).toString()).toBe('new')
})

test('commit() does not acknowledge data whose writeback error went to a concurrent write()', async () => {
  for (let seed = 0; seed < 100; seed++) {
    const disk = new SimulatedDisk({ seed, delayTicks: 1 })
    const log = open(disk)
    const written = log.write([append('a')])
    await new Promise(setImmediate)
    let flushes = 0
    disk.onCall = ({ syscall }) => (syscall === 'fsync' && flushes++ === 0 ? eio : undefined)
    expect(() => log.writeSync([append('b')]), `seed ${seed}`).toThrow(WriteFailedError)
    await expect(written).rejects.toThrow(WriteFailedError)
  }
})

test('an open that is poisoned while it removes an obsolete segment releases the lock', async () => {
  const fileSystem = new SimulatedDisk()
  const failpoints = new FailpointRegistry()
  const openWithFailpoints = () => openLog('/log', { ...options, fileSystem, failpoints })
  const log = openWithFailpoints()
  for (const text of ['a', 'b', 'c']) log.writeSync([append(text.repeat(3000))])
  failpoints.arm('log.segment.remove', () => ({ value: 'EIO' }))
  log.writeSync([{ kind: 'trim', upTo: 2 }])
  log.close()
  failpoints.arm('log.segment.remove', () => {
    throw new Error('not an I/O error')
  })
  expect(openWithFailpoints).toThrow('not an I/O error')
  await fileSystem.idle()
  expect(fileSystem.openFiles).toBe(0)
  using reopened = open(fileSystem)
  expect([reopened.firstIndex, reopened.nextIndex]).toEqual([2, 3])
})

test('a poisoned log can be reopened at once if its last write only waits for a descriptor', async () => {
  const disk = new SimulatedDisk()
  const onFailure = vi.fn()
  const log = openLog('/log', { ...options, fileSystem: disk, observer: { onFailure } })
  await disk.idle()
  const written = log.write([largeValue(1)]).catch(() => undefined)
  disk.onCall = ({ syscall }) => (syscall === 'open' ? { kind: 'error', code: 'EMFILE' } : undefined)
  while (onFailure.mock.calls.length === 0) await new Promise(setImmediate)
  disk.onCall = ({ syscall }) => (syscall === 'fsync' ? eio : undefined)
  expect(() => log.writeSync([append('a')])).toThrow(WriteFailedError)
  log.close()
  disk.onCall = undefined
  open(disk).close()
  await written
})

test('after a full disk, a large commit needs no more than its own size', () => {
  const disk = new SimulatedDisk()
  const log = open(disk)
  const write = () => log.writeSync([{ kind: 'append', entries: [Buffer.alloc(2 ** 20)] }])
  disk.capacityBytes = disk.usedBytes
  expect(write).toThrow(WriteFailedError)
  disk.capacityBytes += 1.5 * 2 ** 20
  write()
})

test('a failed recovery keeps the value that an unflushed commit replaced', () => {
  const disk = new SimulatedDisk()
  const log = open(disk)
  log.writeSync([largeValue(1)])
  disk.onCall = ({ syscall, path }) => (syscall === 'fsync' && path === firstSegment ? eio : undefined)
  expect(() => log.writeSync([largeValue(2)])).toThrow(WriteFailedError)
  log.close()
  // Fail the rewrite of the tail. A failed fsync would stop the open before it has read the journal.
  disk.onCall = ({ syscall, path }) => (syscall === 'write' && path === firstSegment ? eio : undefined)
  expect(() => open(disk)).toThrow(WriteFailedError)
  expect(open(disk.crash({ unsynced: 'lost' })).getMeta('large')).toEqual(new Uint8Array(5000).fill(1))
})

test('entries that one commit appends and trims do not keep their segment alive', () => {
  const disk = new SimulatedDisk()
  using log = open(disk)
  log.writeSync([append('a'), { kind: 'trim', upTo: 1 }])
  log.writeSync([append('b'.repeat(5000))])
  // Until then, it is kept as a spare.
  log.close()
  expect(disk.statSync(firstSegment)).toBeUndefined()
})

test('a full disk accepts a purge that rewrites a large table of terms', () => {
  const disk = new SimulatedDisk()
  using raft = RaftStorage.open('/log', { fileSystem: disk, create: true, segmentBytes: 65_536 })
  raft.attachStateMachine({ durableApplied: () => ({ index: 400, term: 400 }) })
  const entries = Array.from(
    { length: 400 },
    (_, at) => ({ index: at + 1, term: at + 1, kind: 'noop', data: new Uint8Array() }) as const,
  )
  raft.saveSync({ hardState: { currentTerm: 400, votedFor: 1 }, entries })
  disk.capacityBytes = 0
  raft.log.purge({ index: 10, term: 10 })
  raft.flushSync()
  expect(open(disk.crash()).firstIndex).toBe(11)
})

test('any flipped byte of the last commit is reported as torn at first, and as corrupt after 500 ms', async () => {
  // Outside Linux, `verify` asks whether the owner's process is alive. In a real crash, it would not be.
  vi.spyOn(process, 'kill').mockThrow(new Error('ESRCH'))
  const disk = new SimulatedDisk()
  const log = open(disk)
  const offset = log.stats().usedBytes
  log.writeSync([append('four')])
  const early = disk.crash()
  disk.advanceTime(500)
  await disk.idle()
  for (let byte = offset; byte < log.stats().usedBytes; byte++) {
    const [torn, corrupt] = [early.crash(), disk.crash()]
    for (const crashed of [torn, corrupt]) crashed.flipBit(firstSegment, byte)
    expect(() => open(corrupt)).toThrow(CorruptionError)

    const discardedTail = { file: 'segment-0000000001', offset, bytes: expect.any(Number) }
    expect(await verifyStores(new Path('/log', torn))).toMatchObject([{ errors: [], discardedTail }])
    const registry = new Registry()
    const raft = RaftStorage.open('/log', {
      ...options,
      fileSystem: torn,
      observer: createMetrics({ registry }),
    })
    expect(await raft.recover()).toMatchObject({ discardedTail })
    expect(await registry.metrics()).toMatch(/^holdfast_discarded_tails_total\{log="[^"]*log"\} 1$/m)
    expect(open(torn.crash()).discardedTail).toBeUndefined()
  }
})

test('a snapshot that is not installed yet does not allow a purge', async () => {
  using raft = nodeWith([1])
  await publish(raft, { index: 2, term: 1 })
  expect(() => raft.log.purge({ index: 1, term: 1 })).toThrow(PurgeRefusedError)
})

test('a shrunk segment whose size may not be durable is not recycled', () => {
  const disk = new SimulatedDisk()
  const open = (fileSystem: SimulatedDisk) =>
    openLog('/log', { fileSystem, create: true, segmentBytes: 16_384 })
  const log = open(disk)
  const oversized = '/log/segment-0000000002'
  log.writeSync([append('small')])
  log.writeSync([append('large'.repeat(8000))])
  const inode = disk.statSync(oversized)?.inode
  // This commit takes a reserve file. The oversized segment is shrunk to replace it, but that flush fails.
  disk.capacityBytes = 0
  log.writeSync([{ kind: 'setMeta', key: 'vote', value: Buffer.alloc(200) }])
  disk.onCall = ({ syscall, path }) =>
    syscall === 'fsync' && path === oversized ? { kind: 'error', code: 'EIO' } : undefined
  log.writeSync([{ kind: 'trim', upTo: 2 }])
  disk.capacityBytes = Number.POSITIVE_INFINITY

  const crashes: SimulatedDisk[] = []
  disk.onCall = ({ syscall }) => {
    if (syscall === 'fsync') crashes.push(...Array.from({ length: 20 }, () => disk.crash()))
    return undefined
  }
  for (let count = 0; count < 20; count++) log.writeSync([append('x'.repeat(1000))])
  expect(disk.statSync('/log/segment-0000000004')).toMatchObject({ inode: expect.not.toBeOneOf([inode]) })
  for (const crashed of crashes) open(crashed).close()
})

test('a commit waits for its value file after a blocking write has flushed only some of the files', async () => {
  const disk = new SimulatedDisk()
  using log = open(disk)
  const keys = [...'abcdefgh']
  const writes = keys.map((key) => log.write([{ ...largeValue(1), key }]))
  await new Promise(setImmediate) // The background flush has begun.
  let opens = 0
  disk.onCall = ({ syscall, path }) =>
    syscall === 'open' && path.includes('value-') && ++opens === 3
      ? { kind: 'error', code: 'EMFILE' }
      : undefined
  expect(() => log.writeSync([append('a')])).toThrow('no_descriptors')
  await Promise.all(writes)
  using recovered = open(disk.crash({ unsynced: 'lost' }))
  expect(keys.map((key) => recovered.getMeta(key)?.length)).toEqual(keys.map(() => 5000))
})

test('a failed flush of one value file poisons the log while the flush of another still runs', async () => {
  const disk = new SimulatedDisk()
  using log = open(disk)
  const writes = Promise.allSettled([...'ab'].map((key) => log.write([{ ...largeValue(1), key }])))
  let flushes = 0
  disk.onCall = ({ syscall, path }) =>
    syscall === 'fsync' && path.includes('value-') ? ([eio, { kind: 'hang' }] as const)[flushes++] : undefined
  await disk.idle()
  expect(() => log.writeSync([append('a')])).toThrow('poisoned')
  disk.resume()
  expect(await writes).toMatchObject([{ reason: { inDoubt: true } }, { reason: { inDoubt: true } }])
})

test.each([
  ['a value file', [largeValue(1)]],
  ['a larger reserve', [...'abc'].map((key) => ({ ...largeValue(1), key, value: Buffer.alloc(4000) }))],
])('a failed flush of the directory for %s poisons the log', async (_, ops) => {
  const disk = new SimulatedDisk()
  using log = open(disk)
  await disk.idle()
  disk.onCall = ({ syscall, path }) => (syscall === 'fsync' && path === '/log' ? eio : undefined)
  expect(() => log.writeSync(ops)).toThrow(WriteFailedError)
  expect(log.stats().isPoisoned).toBe(true)
})

test('a failed statfs while a trim frees segments is reported, and fails no write', async () => {
  for (let failing = 1; failing <= 6; failing++) {
    const disk = new SimulatedDisk()
    const onFailure = vi.fn()
    using log = openLog('/log', { fileSystem: disk, create: true, observer: { onFailure } })
    for (let count = 0; count < 3; count++) log.writeSync([append('a'.repeat(60_000))])
    await disk.idle()
    let calls = 0
    disk.onCall = ({ syscall }) => (syscall === 'statfs' && ++calls === failing ? eio : undefined)
    log.writeSync([{ kind: 'trim', upTo: 3 }])
    await disk.idle()
    expect(onFailure).toHaveBeenCalledTimes(calls < failing ? 0 : 1)
  }
})
