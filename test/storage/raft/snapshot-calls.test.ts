/** Examples of `compact` and `installSnapshot`. `test/storage/model/follower.model.slow.ts` crashes them. */
import { once } from 'node:events'
import { createServer as createHttpServer, request } from 'node:http'
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import { PassThrough, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { openLmdbLog } from '../../../src/api/lmdb.ts'
import { type FailureEvent, ReadFailedError, UnavailableError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { createSource, sha256Of } from '../../support/byte-sources.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { commands } from './fixtures.ts'

const state = Buffer.from('state')
const pinned = { isPinned: true }
const at = (index: number, term = 1) => ({ index, term })
const leaders = (index: number, term = 2) => ({ index, term, sha256: sha256Of(state) })

/** Opens a node with the entries 1 to 5 of term 1, of which 3 are committed. */
function createNode() {
  const disk = new SimulatedDisk()
  const failpoints = new FailpointRegistry()
  const failures: FailureEvent[] = []
  const observer = { onFailure: (failure: FailureEvent) => void failures.push(failure) }
  const storage = RaftStorage.open('/node', {
    fileSystem: disk,
    create: true,
    segmentBytes: 65_536,
    failpoints,
    observer,
  })
  onTestFinished(() => storage.abort())
  storage.saveSync({
    hardState: { currentTerm: 1, votedFor: 1, commit: 3 },
    entries: commands(1, [1, 1, 1, 1, 1]),
  })
  return {
    disk,
    failpoints,
    failures,
    storage,
    /** The purge boundary and the last index, and the index of each snapshot on the disk, finished or not. */
    layout: () => ({
      log: [storage.log.purgeBoundary.index, storage.log.lastIndex],
      snapshots: disk
        .readdirSync('/node/snapshots')
        .map(({ name }) => Number.parseInt(name, 10))
        .sort((a, b) => a - b),
    }),
    afterCrash: () => RaftStorage.open('/node', { fileSystem: disk.crash(), segmentBytes: 65_536 }),
    corrupt(index: number) {
      const info = storage.snapshots.list().find((snapshot) => snapshot.index === index)
      disk.flipBit(`/node/snapshots/${info?.id}/data`, 1)
    },
  }
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return (server.address() as AddressInfo).port
}

describe('compact', () => {
  test('keeps the previous snapshot and the entries after it', async () => {
    const { storage, layout, afterCrash } = createNode()
    expect(await storage.compact(at(1), state)).toMatchObject({ ...at(1), bytes: 5 })
    expect(layout()).toEqual({ log: [0, 5], snapshots: [1] })
    await storage.compact(at(2), state)
    await storage.compact(at(3), state)
    expect(layout()).toEqual({ log: [2, 5], snapshots: [2, 3] })
    expect(await afterCrash().recover()).toMatchObject({ purgeBoundary: at(2), snapshot: at(3) })
  })

  test('purges through the new snapshot on request, also if that one exists already', async () => {
    const { storage, layout } = createNode()
    await storage.compact(at(1), state)
    await storage.compact(at(2), state, { keepPrevious: false })
    expect(layout()).toEqual({ log: [2, 5], snapshots: [2] })
    await storage.compact(at(3), state)
    expect(await storage.compact(at(3), state, { keepPrevious: false })).toBeUndefined()
    expect(layout()).toEqual({ log: [3, 5], snapshots: [3] })
  })

  test('keeps the previous snapshot despite that request, if the new one is corrupt', async () => {
    const { storage, layout, disk, failpoints } = createNode()
    await storage.compact(at(1), state)
    failpoints.arm('snapshot.finish.before_publish', () => {
      const staged = disk.readdirSync('/node/snapshots').find(({ name }) => name.endsWith('.staging'))
      disk.flipBit(`/node/snapshots/${staged?.name}/data`, 1)
    })
    await expect(storage.compact(at(2), state, { keepPrevious: false })).rejects.toMatchObject({
      kind: 'corrupt',
    })
    expect(layout()).toEqual({ log: [1, 5], snapshots: [1, 2] })
    expect(await storage.recover()).toMatchObject({ snapshot: at(1) })
  })

  test('never purges beyond its own index', async () => {
    const { storage, layout } = createNode()
    await storage.snapshots.write(at(4), state)
    expect(await storage.compact(at(1), state, { keepPrevious: false })).toBeUndefined()
    expect(layout()).toEqual({ log: [0, 5], snapshots: [4] })
  })

  test('replaces a corrupt snapshot, and purges only through an intact one', async () => {
    const { storage, layout, corrupt, failures } = createNode()
    for (const index of [1, 2]) await storage.compact(at(index), state)
    corrupt(2)
    await storage.compact(at(3), state)
    expect(layout()).toEqual({ log: [1, 5], snapshots: [1, 3] })
    expect(failures).toMatchObject([{ reason: 'corrupt' }])
  })

  test('keeps a damaged snapshot that the log depends on, until another is intact', async () => {
    const { storage, layout, corrupt } = createNode()
    await storage.compact(at(1), state)
    await storage.installSnapshot(leaders(9), state)
    corrupt(9)
    await storage.compact(at(9, 2), state)
    expect(layout().snapshots).toEqual([9, 9])
    await storage.compact(at(9, 2), state, { keepPrevious: false })
    expect(layout().snapshots).toEqual([9])
    expect(await storage.recover()).toMatchObject({ snapshot: at(9, 2), unusable: [] })
  })

  test('refuses a position that the log does not have, and changes nothing', async () => {
    const { storage, layout } = createNode()
    await storage.compact(at(1), state)
    await expect(storage.compact(at(3, 2), state)).rejects.toMatchObject({ kind: 'mismatch' })
    await expect(storage.compact(at(6), state)).rejects.toThrow(UnavailableError)
    await expect(storage.compact(at(3), state, { keep: 1 } as never)).rejects.toMatchObject({
      argument: 'keep',
    })
    expect(layout()).toEqual({ log: [0, 5], snapshots: [1] })
  })

  test('throws the error of its source, and reports it', async () => {
    const { storage, layout, failures } = createNode()
    const error = new Error('A bug in the encoder')
    await expect(storage.compact(at(1), createSource('an iterator', ['a'], error).data, pinned)).rejects.toBe(
      error,
    )
    expect(layout().snapshots).toEqual([])
    expect(failures).toMatchObject([{ operation: 'snapshot', error }])
  })

  test('loses nothing of a stream that another listener makes flow', async () => {
    const { storage } = createNode()
    await storage.compact(at(1), state)
    let progress = 0
    const stream = Readable.from([state, state]).on('data', ({ length }) => (progress += length))
    expect([await storage.compact(at(2), stream, pinned), progress]).toMatchObject([{ bytes: 10 }, 10])
  })

  test('reports one failure, whichever descriptor it lacks', async () => {
    for (let failing = 0; ; failing++) {
      const { storage, disk, failures } = createNode()
      for (const index of [1, 2]) await storage.compact(at(index), state)
      let count = 0
      disk.onCall = ({ syscall, path }) =>
        ['open', 'readdir'].includes(syscall) && path.includes('snapshots') && count++ === failing
          ? { kind: 'error', code: 'EMFILE' }
          : undefined
      const [{ status }] = await Promise.allSettled([storage.compact(at(3), state)])
      if (count <= failing) return expect(failing).toBeGreaterThan(10)
      if (status === 'rejected')
        expect(failures, `call ${failing}`).toMatchObject([{ reason: 'no_descriptors' }])
    }
  })

  test('copies its bytes and its metadata before it waits for its turn', async () => {
    const { storage } = createNode()
    const [meta, data] = [{ ...at(2), membership: Uint8Array.of(1) }, Buffer.from(state)]
    const compacting = storage.compact(meta, data)
    for (const bytes of [meta.membership, data]) bytes.fill(0)
    meta.index = 3
    expect(await compacting).toMatchObject({
      index: 2,
      membership: Uint8Array.of(1),
      sha256: sha256Of(state),
    })
  })
})

describe('installSnapshot', () => {
  test.each([
    ['a shorter log', 9],
    ['a conflicting log', 4],
  ])('raises the term, and durably replaces %s', async (_, index) => {
    const { storage, layout, afterCrash } = createNode()
    for (const index of [1, 2]) await storage.compact(at(index), state)
    const installed = await storage.installSnapshot(leaders(index), state)
    expect(layout()).toEqual({ log: [index, index], snapshots: [2, index] })
    const recovered = afterCrash()
    expect(recovered.log.lastLogId).toEqual(at(index, 2))
    expect(await recovered.recover()).toMatchObject({
      hardState: { currentTerm: 2, votedFor: undefined },
      snapshot: installed,
    })
  })

  test('keeps the vote and the term if that term is saved already', async () => {
    const { storage } = createNode()
    await storage.save({ hardState: { currentTerm: 3, votedFor: 7 } })
    for (const info of [leaders(8, 2), leaders(9, 3)]) await storage.installSnapshot(info, state)
    expect(storage.hardState).toMatchObject({ currentTerm: 3, votedFor: 7 })
  })

  test.each<[string, object, unknown]>([
    ['sha256', at(9, 2), state],
    ['sha256', { ...at(9, 2), sha256: sha256Of(state).toUpperCase() }, state],
    ['membership', { ...leaders(9), membership: { 0: 1 } }, state],
    ['members', { ...leaders(9), members: [1] }, state],
    ['data', leaders(9), 'state'],
    ['term', leaders(3), state],
  ])('refuses an invalid %s before it changes anything (%#)', async (argument, info, data) => {
    const { storage, layout } = createNode()
    await expect(storage.installSnapshot(info as never, data as never)).rejects.toMatchObject({ argument })
    expect([layout(), storage.hardState?.currentTerm]).toEqual([{ log: [0, 5], snapshots: [] }, 1])
  })

  test('refuses half a snapshot, and then accepts the whole', async () => {
    const { storage, layout } = createNode()
    await expect(storage.installSnapshot(leaders(9), state.subarray(0, 2))).rejects.toMatchObject({
      kind: 'corrupt',
    })
    expect(layout()).toEqual({ log: [0, 5], snapshots: [] })
    expect(await storage.installSnapshot(leaders(9), state)).toMatchObject(leaders(9))
  })

  test('publishes nothing if the log rejects the installation', async () => {
    const { storage, layout, failpoints } = createNode()
    failpoints.arm('raft.install_snapshot', 'return(ENOSPC)')
    await expect(storage.installSnapshot(leaders(9), state)).rejects.toMatchObject({ reason: 'no_space' })
    expect(layout()).toEqual({ log: [0, 5], snapshots: [] })
  })

  test('leaves no snapshot ahead of the state if entries overtake the transfer', async () => {
    const { storage, layout, failpoints } = createNode()
    failpoints.arm('snapshot.write', () => storage.saveSync({ entries: commands(6, [2, 2]) }))
    expect(await storage.installSnapshot(leaders(6), state)).toBeUndefined()
    expect(layout()).toEqual({ log: [0, 7], snapshots: [] })
  })

  test('purges nothing that an attached state machine still needs', async () => {
    const { storage, layout } = createNode()
    storage.attachStateMachine({ durableApplied: () => at(1) })
    await storage.snapshots.write(at(4), state)
    await expect(storage.installSnapshot(leaders(9), Buffer.from('half'))).rejects.toMatchObject({
      kind: 'corrupt',
    })
    expect(layout().log).toEqual([0, 5])
  })

  test('makes the entries durable for which it skips a snapshot', async () => {
    const { storage, disk } = createNode()
    disk.onCall = ({ syscall }) => (syscall === 'write' ? { kind: 'hang' } : undefined)
    const saving = storage.save({ entries: commands(6, [1]) })
    const durable = storage.installSnapshot(leaders(6, 1), state).then(() => storage.durable)
    await disk.idle()
    disk.onCall = undefined
    disk.resume()
    expect(await Promise.all([durable, saving])).toEqual([at(6), undefined])
  })

  test('lets the follower answer a request whose snapshot it already has', async () => {
    const { storage } = createNode()
    const data = Buffer.alloc(300_000, 1)
    const info = { ...at(9, 2), sha256: sha256Of(data) }
    const port = await listen(
      createHttpServer(
        (incoming, reply) =>
          void storage.installSnapshot(info, incoming).then((installed) => reply.end(`${installed?.index}`)),
      ),
    )
    const send = async () =>
      text(
        (
          await once(request({ host: '127.0.0.1', port, method: 'POST', agent: false }).end(data), 'response')
        )[0],
      )
    expect([await send(), await send()]).toEqual(['9', 'undefined'])
  })

  test('leaves a socket open for the reply', async () => {
    const { storage } = createNode()
    const port = await listen(
      createServer(
        { allowHalfOpen: true },
        (socket) => void storage.installSnapshot(leaders(9), socket).then(() => socket.end('installed')),
      ),
    )
    expect(await text(connect(port, '127.0.0.1').end(state))).toBe('installed')
  })
})

describe('both calls', () => {
  test('work on a log in LMDB', async () => {
    const [logs, snapshots] = [fastDirectory(), fastDirectory()]
    const open = () =>
      new RaftStorage({ log: openLmdbLog(logs, { create: true }), snapshots: SnapshotStore.open(snapshots) })
    const storage = open()
    await storage.save({
      hardState: { currentTerm: 1, votedFor: 1, commit: 3 },
      entries: commands(1, [1, 1, 1, 1, 1]),
    })
    await Promise.all([
      storage.compact(at(1), state),
      storage.compact(at(2), state),
      storage.installSnapshot(leaders(4), state),
    ])
    storage.abort()
    using reopened = open()
    expect([reopened.log.lastLogId, reopened.snapshots.list()]).toMatchObject([at(4, 2), [at(4, 2), at(2)]])
  })

  test('refuse to drop the membership', async () => {
    const { storage } = createNode()
    await storage.compact({ ...at(1), membership: Uint8Array.of(1) }, state)
    await expect(storage.compact(at(2), state)).rejects.toMatchObject({ argument: 'membership' })
    await expect(storage.installSnapshot(leaders(9), state)).rejects.toMatchObject({ argument: 'membership' })
  })

  test('wait for each other, until a signal ends the stalled one', async () => {
    const { storage, layout } = createNode()
    const [stalled, waiting] = [createSource('a Node stream', ['st'], 'stalls'), new PassThrough()]
    const [first, second] = [new AbortController(), new AbortController()]
    const installing = storage.installSnapshot(leaders(8), stalled.data, { signal: first.signal })
    const cancelled = storage.compact(at(2), waiting, { ...pinned, signal: second.signal })
    const next = storage.installSnapshot(leaders(9, 3), state)
    const obsolete = storage.compact(at(3), state)
    await stalled.drained
    expect(layout().snapshots).toEqual([8])

    second.abort()
    await expect(cancelled).rejects.toBe(second.signal.reason)
    first.abort()
    await expect(installing).rejects.toBe(first.signal.reason)
    expect(await Promise.all([next, obsolete])).toMatchObject([at(9, 3), undefined])
    expect([layout(), stalled.isClosed(), waiting.destroyed]).toEqual([
      { log: [9, 9], snapshots: [9] },
      true,
      true,
    ])
  })

  test('are not held up by the stalled transfer of a snapshot that is not needed', async () => {
    const { storage } = createNode()
    const { data, drained } = createSource('a Web stream', ['st'], 'stalls')
    const skipping = storage.installSnapshot(leaders(2, 1), data)
    await drained
    expect(await storage.compact(at(3), state)).toBeDefined()
    storage.close()
    await expect(skipping).rejects.toMatchObject({ kind: 'closed' })
  })

  test('end when the storage is closed, whether they run or wait', async () => {
    const { storage } = createNode()
    const [running, waiting] = [
      createSource('an iterator', ['st'], 'stalls'),
      createSource('a Web stream', ['a']),
    ]
    const outcomes = Promise.allSettled([
      storage.installSnapshot(leaders(9), running.data),
      storage.compact(at(1), waiting.data, pinned),
    ])
    await running.drained
    storage.close()
    expect(await outcomes).toMatchObject([{ reason: { kind: 'closed' } }, { reason: { kind: 'closed' } }])
    expect([running.isClosed(), waiting.isClosed()]).toEqual([true, true])
  })
})

test('a snapshot that the disk fails to read is reported as that, and not as a refused purge or a gap', async () => {
  const { storage, disk } = createNode()
  await storage.compact(at(1), state, { keepPrevious: false })
  await storage.compact(at(2), state)
  disk.onCall = ({ syscall, path }) =>
    syscall === 'read' && path.endsWith('metadata') ? { kind: 'error', code: 'EIO' } : undefined
  expect(() => storage.log.purge(at(2))).toThrow(ReadFailedError)
  await expect(storage.recover()).rejects.toThrow(ReadFailedError)
  disk.onCall = undefined
  expect(await storage.recover()).toMatchObject({ snapshot: at(2) })
})
