/** A store says what it is, so no name that an application chooses can mislead the tools. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { type LogOp, MemoryLog, openLog } from '../../src/api/holdfast.ts'
import { LmdbStateMachine } from '../../src/api/kv.ts'
import { openLmdbLog } from '../../src/api/lmdb.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { MemorySnapshotStore, RaftStorage } from '../../src/api/raft.ts'
import { Path } from '../../src/base/files/index.ts'
import { verifyStores } from '../../src/cli/check-stores.ts'
import { InconclusiveError } from '../../src/cli/errors.ts'
import { kindKey, writeReserved } from '../../src/storage/log/index.ts'
import { fastDirectory } from '../support/temporary-directory.ts'
import { errorOf } from '../support/thrown-by.ts'

const create = { create: true }
const value = Uint8Array.of(7)
const append: LogOp = { kind: 'append', entries: [value] }
/** Names that Holdfast uses itself, but under its prefix. */
const lookalikes = [
  'kind',
  'raft.head',
  'raft.vote',
  'paxos.promise',
  'replica.store_id',
  'cluster.member',
].map((key): LogOp => ({ kind: 'setMeta', key, value }))

async function verify(directory: string): Promise<string[]> {
  const checks = await verifyStores(new Path(directory))
  return checks.map(({ kind, errors }) => (errors.length === 0 ? kind : `corrupt ${kind}`))
}

describe.each([
  ['a journal', openLog],
  ['LMDB', openLmdbLog],
])('in %s', (_, open) => {
  test('a plain log stays one, whatever its keys are', async () => {
    const directory = fastDirectory()
    using log = open(directory, create)
    log.writeSync([append, ...lookalikes])
    expect(await verify(directory)).toEqual(['log'])
  })

  test("Raft storage is not misread because of the application's keys", async () => {
    const directory = fastDirectory()
    using log = open(directory, create)
    log.writeSync(lookalikes)
    const storage = new RaftStorage({ log, snapshots: new MemorySnapshotStore() })
    const entries = [{ index: 1, term: 1, kind: 'command', data: value }] as const
    storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
    expect(await verify(directory)).toEqual(['Raft storage'])
  })

  test('Paxos storage is recognized after any write', async () => {
    const directory = fastDirectory()
    using storage = new PaxosStorage({ log: open(directory, create) }, { strict: false })
    storage.setCompactedIdx(0)
    storage.flushSync()
    expect(await verify(directory)).toEqual(['Paxos storage'])
  })

  test('a log is not taken for a key-value store because of the names of its files', async () => {
    const root = fastDirectory()
    const directory = join(root, 'gen-00000001')
    open(directory, create).close()
    writeFileSync(join(directory, 'CURRENT'), 'MANIFEST-000002\n')
    writeFileSync(join(directory, 'checkpoint-0000000001'), '')
    expect([await verify(root), await verify(directory)]).toEqual([['log'], ['log']])
  })

  test("another program's files are not taken for a store because of their names", async () => {
    const directory = fastDirectory()
    for (const name of ['a/data.mdb', 'b/segment-0000000001', 'customers.mdb', 'segment-notes.txt']) {
      mkdirSync(dirname(join(directory, name)), { recursive: true })
      writeFileSync(join(directory, name), 'not from Holdfast')
    }
    open(directory, create).close()
    expect(await verify(directory)).toEqual(['log'])
  })

  test('a kind that a later version has recorded is not verified as a plain log', async () => {
    const directory = fastDirectory()
    using log = open(directory, create)
    log.writeSync([writeReserved(kindKey, Buffer.from('zab'))])
    await expect(verify(directory)).rejects.toThrow(InconclusiveError)
  })
})

test.each<LogOp>([
  { kind: 'setMeta', key: 'holdfast.kind', value },
  { kind: 'setMeta', key: 'holdfast.unused', value },
  { kind: 'deleteMeta', key: 'holdfast.raft.vote' },
])('refuses $kind of the reserved key $key', (op) => {
  const log = new MemoryLog()
  for (const method of ['writeSync', 'stage', 'defer'] as const)
    expect(errorOf(() => log[method]([op as never]))).toMatchObject({
      code: 'HOLDFAST_INVALID_ARGUMENT',
      message: expect.stringContaining('reserved'),
    })
})

test('neither engine takes over a plain log that has entries', () => {
  const log = new MemoryLog()
  log.writeSync([append])
  expect(() => new PaxosStorage({ log })).toThrow('it is a plain log')
  expect(() => new RaftStorage({ log, snapshots: new MemorySnapshotStore() })).toThrow('it is a plain log')
})

describe('a key-value store on LMDB', () => {
  async function createState(): Promise<string> {
    const directory = join(fastDirectory(), 'store')
    await using state = new LmdbStateMachine(directory, create)
    await state.start()
    return directory
  }

  test('does not open as a log', async () => {
    const generation = join(await createState(), 'gen-00000001')
    expect(errorOf(() => openLmdbLog(generation, create))).toMatchObject({
      code: 'HOLDFAST_IDENTITY_MISMATCH',
    })
    expect(await verify(generation)).toEqual(['state machine on LMDB'])
  })

  test.each(['CURRENT', 'gen-00000001'])('is still recognized, as corrupt, without its %s', async (name) => {
    const directory = await createState()
    rmSync(join(directory, name), { recursive: true })
    expect(await verify(directory)).toEqual(['corrupt store'])
  })
})
