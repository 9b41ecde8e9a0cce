/** Checks that each failure is counted once, under the operations that failed. */
import { readFileSync } from 'node:fs'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry, paxosOperationNames, raftOperations } from '../../failpoints/index.ts'
import { reportFailure } from '../../src/base/index.ts'
import { createMetrics } from '../../src/metrics/index.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/state/kv/index.ts'
import { MemoryLog, openLog } from '../../src/storage/log/index.ts'
import { openLmdbLog } from '../../src/storage/log/lmdb/index.ts'
import { type PaxosOp, PaxosStorage } from '../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { applyNext } from '../support/apply-next.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { failuresIn, valueIn } from './scrape.ts'

function createFixture() {
  const registry = new Registry()
  const failpoints = new FailpointRegistry()
  const options = { observer: createMetrics({ registry }), failpoints }
  const failed = (store: string) => valueIn(registry, `failed{log="log",store="${store}"}`)
  return { failpoints, options, failed, failures: () => failuresIn(registry) }
}

type Paxos = PaxosStorage<string, string>
type Op = PaxosOp<string, string>

const ballot = (n: number) => ({ configId: 1, n, priority: 0, pid: 1 })
const stopsign = { nextConfig: { configurationId: 2, nodes: [1, 2] } }

const paxosWrites: readonly (readonly [label: string, op: Op, call: (paxos: Paxos) => unknown])[] = [
  ['append_entry', { kind: 'appendEntry', entry: 'c' }, (paxos) => paxos.appendEntry('c')],
  ['append_entries', { kind: 'appendEntries', entries: ['c'] }, (paxos) => paxos.appendEntries(['c'])],
  [
    'append_on_prefix',
    { kind: 'appendOnPrefix', from: 2, entries: ['c'] },
    (paxos) => paxos.appendOnPrefix(2, ['c']),
  ],
  ['set_promise', { kind: 'setPromise', ballot: ballot(3) }, (paxos) => paxos.setPromise(ballot(3))],
  [
    'set_accepted_round',
    { kind: 'setAcceptedRound', ballot: ballot(2) },
    (paxos) => paxos.setAcceptedRound(ballot(2)),
  ],
  ['set_stopsign', { kind: 'setStopsign', stopsign }, (paxos) => paxos.setStopsign(stopsign)],
  ['set_decided_idx', { kind: 'setDecidedIdx', index: 3 }, (paxos) => paxos.setDecidedIdx(3)],
  ['set_compacted_idx', { kind: 'setCompactedIdx', index: 2 }, (paxos) => paxos.setCompactedIdx(2)],
  ['trim', { kind: 'trim', upTo: 1 }, (paxos) => paxos.trim(1)],
  ['set_snapshot', { kind: 'setSnapshot', snapshot: 's' }, (paxos) => paxos.setSnapshot('s')],
]

test('the Paxos cases cover every operation, and the documentation lists every label', () => {
  const labels = paxosWrites.map(([label]) => label)
  expect(labels).toStrictEqual(Object.values(paxosOperationNames))
  const page = readFileSync(new URL('../../docs/appendix/metrics.md', import.meta.url), 'utf8')
  expect([...labels, ...raftOperations].filter((label) => !page.includes(`\`${label}\``))).toStrictEqual([])
})

describe.each([
  ['journal', openLog],
  ['LMDB', openLmdbLog],
])('Paxos on a %s log', (_name, open) => {
  function openPaxos() {
    const fixture = createFixture()
    const log = open(temporaryDirectory(), { create: true, ...fixture.options })
    onTestFinished(() => log.abort())
    const paxos: Paxos = new PaxosStorage({ log })
    paxos.writeAtomically([
      { kind: 'setPromise', ballot: ballot(2) },
      { kind: 'appendEntries', entries: ['a', 'b', 'c'] },
      { kind: 'setDecidedIdx', index: 2 },
      { kind: 'setSnapshot', snapshot: 'a' },
      { kind: 'setCompactedIdx', index: 1 },
    ])
    return { ...fixture, paxos }
  }

  test.each(paxosWrites)('counts a failed %s under its own label', async (label, op, call) => {
    const { paxos, failpoints, failures } = openPaxos()
    const armed = failpoints.arm(`paxos.${label}`, 'return(ENOSPC)')
    expect(() => call(paxos)).toThrow()
    expect(await failures()).toStrictEqual([`1 ${label} no_space`])
    // The engine of a cluster member writes through `writeAtomically`, inside a batch.
    await expect(paxos.batch(() => paxos.writeAtomically([op]))).rejects.toThrow()
    expect(await failures()).toStrictEqual([`2 ${label} no_space`])
    armed.disarm()
    failpoints.arm('log.commit.after', 'return(EIO)')
    await expect(
      paxos.batch(() => paxos.writeAtomically([op])).then(() => paxos.logStore.flush()),
    ).rejects.toThrow()
    expect(() => call(paxos)).toThrow()
    paxos.close()
    expect(await failures()).toStrictEqual([`1 ${label} io`, `2 ${label} no_space`])
  })

  test('counts a failed batch under each operation that it held, including deferred ones', async () => {
    const { paxos, failpoints, failures } = openPaxos()
    paxos.setDecidedIdx(2)
    paxos.trim(1)
    failpoints.arm('log.commit.after', 'return(EIO)')
    const accept = () =>
      paxos.writeAtomically([
        { kind: 'setAcceptedRound', ballot: ballot(2) },
        { kind: 'appendEntry', entry: 'c' },
        { kind: 'appendEntry', entry: 'd' },
      ])
    await expect(paxos.batch(accept)).rejects.toThrow()
    expect(await failures()).toStrictEqual([
      '1 append_entry io',
      '1 set_accepted_round io',
      '1 set_decided_idx io',
      '1 trim io',
    ])
  })
})

describe('Raft', () => {
  const entry = (index: number, term = 1) =>
    ({ index, term, kind: 'command', data: new Uint8Array(1) }) as const
  const vote = (currentTerm: number) => ({ currentTerm, votedFor: 1 })

  function openRaft() {
    const fixture = createFixture()
    const storage = RaftStorage.open(temporaryDirectory(), { create: true, ...fixture.options })
    onTestFinished(() => storage.close())
    storage.saveSync({ hardState: vote(1), entries: [entry(1)] })
    return { ...fixture, storage }
  }

  test.each([
    ['append', { hardState: vote(1), entries: [entry(2)] }],
    ['save_hard_state', { hardState: vote(2) }],
  ])('counts a failed save under %s', async (label, changes) => {
    const { storage, failpoints, failures } = openRaft()
    failpoints.arm(`raft.${label}`, 'return(ENOSPC)')
    await expect(storage.save(changes)).rejects.toThrow()
    expect(await failures()).toStrictEqual([`1 ${label} no_space`])
  })

  test('counts a failed group commit once under each operation', async () => {
    const { storage, failpoints, failures } = openRaft()
    failpoints.arm('log.commit.after', 'return(EIO)')
    await Promise.allSettled([
      storage.save({ entries: [entry(2)] }),
      storage.save({ entries: [entry(3)] }),
      storage.save({ hardState: vote(2), entries: [entry(3, 2)] }),
    ])
    expect(await failures()).toStrictEqual(['1 append io', '1 replace_suffix io', '1 save_hard_state io'])
  })
})

test('a failed flush is counted once, with its reason, if a refused write notices it first', async () => {
  const { options, failpoints, failures } = createFixture()
  using log = new MemoryLog(options)
  const append = [{ kind: 'append', entries: [new Uint8Array(1)] }] as const
  const refused: Promise<unknown>[] = []
  failpoints.arm('log.commit.after', () => {
    queueMicrotask(() => refused.push(log.write(append).catch((error) => error.reason)))
    throw Object.assign(new Error('lost'), { code: 'EIO' })
  })
  await expect(log.write(append)).rejects.toThrow()
  expect([await Promise.all(refused), await failures()]).toStrictEqual([['poisoned'], ['1 append io']])
})

describe.each([
  ['files', FileStateMachine, 'state.files.flush', 1],
  // This failure precedes the transaction, so the store remains usable.
  ['LMDB', LmdbStateMachine, 'state.lmdb.commit.before', 0],
])('a key-value store on %s', (_name, Machine, flushSite, isFatal) => {
  const put = [{ kind: 'put', key: Buffer.from('a'), value: Buffer.from('1') }] as const

  function openStore() {
    const fixture = createFixture()
    const machine = new Machine(temporaryDirectory(), { name: 'log', create: true, ...fixture.options })
    onTestFinished(() => machine.close())
    return { ...fixture, machine }
  }

  test('counts a failed background flush once', async () => {
    const { machine, failpoints, failures, failed } = openStore()
    await machine.start()
    failpoints.arm(flushSite, '1*return(EIO)')
    await applyNext(machine, put)
    await expect.poll(failures, { timeout: 60_000 }).toStrictEqual(['1 state_flush io'])
    expect(await failed('state')).toBe(isFatal)
    await Promise.allSettled([machine.execute(put), machine.flush()])
    await machine.close()
    expect(await failures()).toStrictEqual(['1 state_flush io'])
  })

  test('counts a failed batch and a failed reset', async () => {
    const { machine, failpoints, failures } = openStore()
    await machine.start()
    failpoints.arm('state.apply.before', '1*return(ENOSPC)')
    failpoints.arm('state.reset.publish', '1*return(ENOSPC)')
    await expect(machine.execute(put)).rejects.toThrow()
    await expect(machine.reset()).rejects.toThrow()
    expect(await failures()).toStrictEqual(['1 apply no_space', '1 state_reset no_space'])
  })
})

test('an error object that a task throws repeatedly is counted each time', async () => {
  const { options, failures } = createFixture()
  const failure = { log: 'log', store: 'member', operation: 'task', error: new Error('again') } as const
  reportFailure(options.observer, failure)
  reportFailure(options.observer, failure)
  expect(await failures()).toStrictEqual(['2 task other'])
})
