/** Checks that the work of a write does not grow with the other writes, and that limits refuse before they copy. */
import { runInNewContext } from 'node:vm'
import { afterEach, expect, test, vi } from 'vitest'
import {
  createCborCodec,
  InvalidArgumentError,
  type LogOp,
  type LogStore,
  type OperationEvent,
  openLog,
} from '../../../src/api/holdfast.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { EntryPacker, PackedEntries } from '../../../src/storage/log/packed-entries.ts'

const options = () => ({ create: true, fileSystem: new SimulatedDisk({ seed: 1 }) })
const entry = Uint8Array.of(1)
const mebibyte = new Uint8Array(2 ** 20)

afterEach(() => {
  vi.restoreAllMocks()
})

test('writes in flight are reported once each, in order, without moving the later ones', async () => {
  const reported: number[] = []
  const onOperation = (event: OperationEvent) =>
    void (event.kind === 'write' && reported.push(event.appendedBytes))
  using log = openLog('/log', { ...options(), observer: { onOperation } })
  const sizes = Array.from({ length: 500 }, (_, at) => at + 1)
  const writes = sizes.map((size) => log.write([{ kind: 'append', entries: [new Uint8Array(size)] }]))
  const { splice } = Array.prototype
  let moved = 0
  vi.spyOn(Array.prototype, 'splice').mockImplementation(function (this: unknown[], ...args) {
    moved += this.length
    return splice.apply(this, args)
  })
  await Promise.all(writes)
  vi.restoreAllMocks()
  expect(reported).toEqual(sizes)
  expect(moved).toBeLessThan(10 * sizes.length)
})

test('a replacement cuts only the last run of its write', async () => {
  using log = openLog('/log', options())
  const cuts = vi.spyOn(PackedEntries.prototype, 'prefix')
  const replace = (_: unknown, from: number): LogOp => ({
    kind: 'replaceSuffix',
    from,
    entries: [entry, entry],
  })
  await log.write(Array.from({ length: 100 }, replace))
  expect([log.nextIndex, cuts.mock.calls.length]).toEqual([101, 99])
})

const tooMany = Array(1025).fill(mebibyte)
const setMeta = (value: Uint8Array, at: number) => ({ kind: 'setMeta', key: `${at}`, value }) as const

test.each(
  Object.entries({
    entries: () => openLog('/log', options()).writeSync([{ kind: 'append', entries: tooMany }]),
    appends: () =>
      openLog('/log', options()).writeSync(tooMany.map((data) => ({ kind: 'append', entries: [data] }))),
    metadata: () => openLog('/log', options()).writeSync(tooMany.map(setMeta)),
    'deferred metadata': () => openLog('/log', options()).defer(tooMany.map(setMeta)),
    'Raft entries': () =>
      RaftStorage.open('/log', options()).saveSync({
        hardState: { currentTerm: 1, votedFor: 1 },
        entries: tooMany.map((data, at) => ({ index: at + 1, term: 1, kind: 'command', data })),
      }),
    'Paxos operations': () =>
      PaxosStorage.open('/log', options()).writeAtomically(
        tooMany.map((entry) => ({ kind: 'appendEntry', entry })),
      ),
    'Paxos entries': () => PaxosStorage.open('/log', options()).appendEntries(tooMany),
  }),
)('more than 1 GiB of %s are refused before any is copied', (_, write) => {
  const copies = vi.spyOn(EntryPacker.prototype, 'add')
  expect(write).toThrow(/in one commit. Split the commit/)
  expect(copies).not.toHaveBeenCalled()
})

test('a sparse array is refused at its first hole', async () => {
  const holes = new Array(2 ** 32 - 1)
  await expect(openLog('/log', options()).write(holes)).rejects.toThrow(InvalidArgumentError)
  await expect(RaftStorage.open('/log', options()).save({ entries: holes })).rejects.toThrow(
    InvalidArgumentError,
  )
  const paxos = PaxosStorage.open('/log', options())
  expect(() => paxos.writeAtomically(holes)).toThrow(InvalidArgumentError)
  expect(() => paxos.appendEntries(holes)).toThrow(InvalidArgumentError)
  expect(() => paxos.setStopsign({ nextConfig: { configurationId: 2, nodes: holes } })).toThrow(
    InvalidArgumentError,
  )
})

test('a stop sign above the limit of a value is refused', () => {
  const stopSign = { nextConfig: { configurationId: 2, nodes: [1] }, metadata: new Uint8Array(300 * 2 ** 20) }
  expect(() => PaxosStorage.open('/log', options()).setStopsign(stopSign)).toThrow(InvalidArgumentError)
})

const doubled = (leaf: unknown) => Array.from({ length: 40 }).reduce((value) => [value, value], leaf)

test.each(
  Object.entries({
    'a sparse array': () => new Array(2 ** 32 - 1),
    'a sparse array of another realm': () => runInNewContext('new Array(2 ** 32 - 1)'),
    'shared bytes': () => doubled(mebibyte),
    'a shared string': () => doubled('x'.repeat(2 ** 20)),
    'shared bytes of another realm': () => doubled(runInNewContext('new Uint8Array(2 ** 20)')),
  }),
)('CBOR refuses %s by its size', (_, make) => {
  expect(() => createCborCodec().encode(make())).toThrow(/Cannot encode more than \d+ bytes/)
})

const long = 'x'.repeat(100_000)

test.each(
  Object.entries<(log: LogStore) => unknown>({
    'a bigint': (log) => log.get((1n << 8_000_000n) as never),
    'a symbol': (log) => log.get(Symbol(long) as never),
    'an error': (log) => log.get(new Error(long) as never),
    'a limit': (log) => log.read(0, 0, { maxBytes: long as never }),
    'the name of an option': (log) => log.read(0, 0, { [long]: 1 }),
    'the name of a field': (log) => log.writeSync([{ kind: 'trim', upTo: 0, [long]: 1 }]),
  }),
)('an error quotes a bounded part of %s', (_, call) => {
  using log = openLog('/log', options())
  expect(() => call(log)).toThrow(InvalidArgumentError)
  expect(() => call(log)).toThrow(/^.{1,200}$/s)
})
