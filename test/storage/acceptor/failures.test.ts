/** The failpoints of an `Acceptor`, what a failed write leaves on each backend, and how it is counted. */
import { readFileSync } from 'node:fs'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry } from '../../../src/api/failpoints.ts'
import { type LogStore, openLog, openSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { openLmdbLog } from '../../../src/api/lmdb.ts'
import { createMetrics } from '../../../src/api/metrics.ts'
import { Acceptor, type Ballot, type EntriesMessage, type PaxosMessage } from '../../../src/api/paxos.ts'
import { MemorySnapshotStore } from '../../../src/api/raft.ts'
import { Applier, type StateMachine } from '../../../src/api/state-machine.ts'
import { failuresIn, scrape, valueIn } from '../../metrics/scrape.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

type Options = Parameters<typeof openLog>[1] & Parameters<typeof openLmdbLog>[1]

/** Dispose of `owner` to release the directory. */
type Open = (directory: string, options: Options) => { log: LogStore; owner?: Disposable }

const backends: Record<string, Open> = {
  'a journal': (directory, options) => ({ log: openLog(directory, options) }),
  'a shared journal'(directory, options) {
    const owner = SharedJournal.open(directory, options)
    return { log: openSharedLog(owner, 'group', { create: true }), owner }
  },
  LMDB: (directory, options) => ({ log: openLmdbLog(directory, options) }),
}

const createMachine = (): StateMachine<string, undefined> => ({
  applyBatch: (commands) => commands.map(() => undefined),
  snapshot: () => ({ data: [] }),
  restore() {},
})

const empty = new Uint8Array()
const peer = (n: number): Ballot => ({ configId: 0, n, priority: 0, pid: 2 })
const alone = (reply: PaxosMessage) => new Map([[1, reply]])

const message = (n: number, from: number, end: number, decided: number): EntriesMessage => ({
  kind: 'entries',
  ballot: peer(n),
  round: peer(n),
  from,
  entries: Array(end - from).fill(empty),
  end,
  decided,
})

/** Returns all that the acceptor has stored. */
const stateOf = (acceptor: Acceptor) => acceptor.read(acceptor.promise, 0)

/** Starts a node that has two undecided entries of round 1. */
async function start(open: Open) {
  const directory = fastDirectory()
  const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
  const options = { create: true, failpoints, observer: createMetrics({ registry }) }
  async function openNode() {
    const { log, owner } = open(directory, options)
    const acceptor = new Acceptor({ log, snapshots: new MemorySnapshotStore() })
    const { applier } = await Applier.open(acceptor, createMachine())
    const close = () => applier.close().finally(() => owner?.[Symbol.dispose]())
    onTestFinished(close)
    return { acceptor, applier, close }
  }
  const node = await openNode()
  await node.acceptor.accept(message(1, 0, 2, 0))
  const hasFailed = async () =>
    [...(await scrape(registry))].some(([name, value]) => name.startsWith('failed{') && value === 1)
  const reopen = () => node.close().then(openNode)
  return { ...node, registry, failpoints, hasFailed, reopen, failures: () => failuresIn(registry) }
}

async function lead(acceptor: Acceptor): Promise<void> {
  const { ballot } = await acceptor.campaign(1)
  acceptor.adopt(ballot, alone(await acceptor.prepare(ballot)), 1)
  await acceptor.accept(stateOf(acceptor) as EntriesMessage)
}

interface Write {
  readonly name: string
  readonly needsLeader?: true
  /** The operations that it consists of. Each has a failpoint and a label. */
  readonly operations: readonly string[]
  call(acceptor: Acceptor): unknown
}

const commits: readonly Write[] = [
  { name: 'campaign', operations: ['set_promise'], call: (acceptor) => acceptor.campaign(1) },
  { name: 'prepare', operations: ['set_promise'], call: (acceptor) => acceptor.prepare(peer(2)) },
  {
    name: 'accept in the accepted round',
    operations: ['append_entries', 'set_decided_idx'],
    call: (acceptor) => acceptor.accept(message(1, 2, 3, 1)),
  },
  {
    name: 'accept of a new round',
    operations: ['append_on_prefix', 'set_accepted_round', 'set_decided_idx', 'set_promise'],
    call: (acceptor) => acceptor.accept(message(2, 0, 3, 1)),
  },
  {
    name: 'accept of a part of a new round',
    operations: ['append_on_prefix', 'set_decided_idx', 'set_promise'],
    call: (acceptor) => acceptor.accept({ ...message(2, 0, 3, 3), end: 4 }),
  },
  {
    name: 'append',
    needsLeader: true,
    operations: ['append_entries'],
    call: (acceptor) => acceptor.append(acceptor.promise, [empty]),
  },
]

const decide: Write = {
  name: 'decide',
  needsLeader: true,
  operations: ['set_decided_idx'],
  call: (acceptor) =>
    acceptor.decide(acceptor.promise, alone({ kind: 'accepted', ballot: acceptor.promise, length: 2 }), 1),
}

const sitesOf = (write: Write): string[] =>
  [
    ...write.operations,
    ...(write.operations.length > 1 ? ['write_atomically'] : []),
    ...(write === decide ? ['deferred_write'] : []),
  ].map((name) => `paxos.${name}`)

describe.each(Object.entries(backends))('on %s', (_, open) => {
  test.each([...commits, decide])('a rejected $name changes nothing, and can be repeated', async (write) => {
    const { acceptor, failpoints, failures, hasFailed } = await start(open)
    if (write.needsLeader) await lead(acceptor)
    const before = stateOf(acceptor)
    const sites = [...sitesOf(write), write === decide ? 'log.defer' : 'log.commit.before']
    for (const site of sites) {
      failpoints.arm(site, '1*return(ENOSPC)')
      const rejected = { name: 'WriteFailedError', reason: 'no_space', inDoubt: false }
      await expect(async () => await write.call(acceptor), site).rejects.toMatchObject(rejected)
      expect(stateOf(acceptor)).toEqual(before)
    }
    expect(await failures()).toEqual(write.operations.map((name) => `${sites.length} ${name} no_space`))
    expect(await hasFailed()).toBe(false)
    await write.call(acceptor)
    expect(stateOf(acceptor)).not.toEqual(before)
  })

  test.each(commits)('a failed flush of $name withholds every reply until a reopen', async (write) => {
    const { acceptor, failpoints, failures, hasFailed, reopen } = await start(open)
    if (write.needsLeader) await lead(acceptor)
    failpoints.arm('log.commit.after', '1*return(EIO)')
    const replies = [write.call(acceptor), acceptor.prepare(acceptor.promise)]
    const written = stateOf(acceptor)
    const inDoubt = { status: 'rejected', reason: { name: 'WriteFailedError', inDoubt: true } }
    expect(await Promise.allSettled(replies)).toMatchObject([inDoubt, inDoubt])
    await expect(acceptor.prepare(peer(1))).rejects.toMatchObject({ name: 'PoisonedError' })
    expect(await failures()).toEqual(write.operations.map((name) => `1 ${name} io`))
    expect(await hasFailed()).toBe(true)

    const reopened = (await reopen()).acceptor
    expect([stateOf(reopened), reopened.isLeader, await hasFailed()]).toEqual([written, false, false])
  })

  test.each([...commits, decide])('$name changes nothing if any of its reads fails', async (write) => {
    const { acceptor, failpoints, failures } = await start(open)
    if (write.needsLeader) await lead(acceptor)
    const before = stateOf(acceptor)
    for (let reads = 0; ; reads++) {
      failpoints.arm('log.read', `${'1*off->'.repeat(reads)}1*return`)
      const [outcome] = await Promise.allSettled([Promise.try(write.call, acceptor)])
      failpoints.arm('log.read', 'off')
      if (outcome.status === 'fulfilled') return expect(await failures()).toEqual([`${reads} read corrupt`])
      expect([outcome.reason.name, stateOf(acceptor)], `read ${reads}`).toEqual(['CorruptionError', before])
    }
  })

  test('no entry overtakes a rejected append', async () => {
    const { acceptor, failpoints } = await start(open)
    await lead(acceptor)
    failpoints.arm('paxos.append_entries', '1*return(ENOSPC)')
    const append = () => acceptor.append(acceptor.promise, [empty])
    const rejected = { status: 'rejected', reason: { reason: 'no_space', inDoubt: false } }
    expect(await Promise.allSettled([append(), append()])).toMatchObject([rejected, rejected])
    expect(await append()).toMatchObject({ kind: 'accepted', length: 3 })
  })

  test('a rejected round is asked for again from its start', async () => {
    const { acceptor, failpoints } = await start(open)
    const [first, last] = [{ ...message(2, 0, 2, 0), end: 4 }, message(2, 2, 4, 0)]
    expect(await acceptor.accept(first)).toMatchObject({ kind: 'behind', from: 2 })
    failpoints.arm('paxos.set_accepted_round', '1*return(ENOSPC)')
    await expect(acceptor.accept(last)).rejects.toMatchObject({ reason: 'no_space' })
    expect(await acceptor.accept(last)).toMatchObject({ kind: 'behind', from: 0 })
    await acceptor.accept(first)
    expect(await acceptor.accept(last)).toMatchObject({ kind: 'accepted', length: 4 })
  })

  test('a failed read is counted, and leaves the acceptor usable', async () => {
    const { acceptor, failpoints, failures } = await start(open)
    failpoints.arm('paxos.read', '1*return')
    expect(() => stateOf(acceptor)).toThrow(expect.objectContaining({ name: 'CorruptionError' }))
    expect(await failures()).toEqual(['1 read corrupt'])
    expect(stateOf(acceptor)).toMatchObject({ end: 2 })
  })
})

describe('metrics', () => {
  const open = backends['a journal'] as Open
  const invalidCalls: Record<string, (acceptor: Acceptor) => unknown> = {
    campaign: (acceptor) => acceptor.campaign(-1),
    prepare: (acceptor) => acceptor.prepare({ n: 2 } as Ballot),
    adopt: (acceptor) => acceptor.adopt(acceptor.promise, new Map(), 0),
    accept: (acceptor) => acceptor.accept({ ...message(2, 0, 1, 0), entries: [Buffer.from('not encoded')] }),
    append: (acceptor) => acceptor.append(acceptor.promise, ['text' as never]),
    decide: (acceptor) => acceptor.decide(acceptor.promise, [] as never, 1),
  }

  test.each(Object.entries(invalidCalls))('an invalid %s is counted under that name', async (name, call) => {
    const { acceptor, failures, hasFailed } = await start(open)
    const before = stateOf(acceptor)
    await expect(async () => await call(acceptor)).rejects.toMatchObject({ name: 'InvalidArgumentError' })
    expect([await failures(), await hasFailed()]).toEqual([[`1 ${name} invalid`], false])
    expect(stateOf(acceptor)).toEqual(before)
    const page = readFileSync(new URL('../../../docs/appendix/metrics.md', import.meta.url), 'utf8')
    expect(page.match(/^\| `Acceptor` \|.*/m)?.[0]).toContain(`\`${name}\``)
  })

  test('a refusal is no failure', async () => {
    const { acceptor, failures } = await start(open)
    const replies = [
      acceptor.prepare(peer(0)),
      acceptor.accept(message(0, 0, 1, 0)),
      acceptor.append(peer(1), []),
    ]
    expect((await Promise.all(replies)).map(({ kind }) => kind)).toEqual(Array(3).fill('refused'))
    expect(await failures()).toEqual([])
  })

  test('a new round counts the entries that it writes again', async () => {
    const { acceptor, registry } = await start(open)
    await acceptor.accept(message(2, 0, 3, 0))
    const read = (name: string) => valueIn(registry, `${name}{log="${acceptor.name}"}`)
    expect([await read('appended_entries_total'), await read('next_index')]).toEqual([5, 3])
  })
})
