/** Tests of the public API with on-disk stores and TCP. */

import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, rmSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import {
  bytesCodec,
  ClosedError,
  IdentityMismatchError,
  InvalidArgumentError,
  LogLockedError,
  LogNotFoundError,
  openLog,
} from 'holdfast'
import { FailpointRegistry } from 'holdfast/failpoints'
import type { Protocol } from 'holdfast/internal'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import { createMetrics } from 'holdfast/metrics'
import { PaxosStorage } from 'holdfast/paxos'
import { RaftStorage } from 'holdfast/raft'
import { Registry } from 'prom-client'
import { expect, onTestFinished } from 'vitest'
import { failuresIn, valueIn } from '../../test/metrics/scrape.ts'
import { eventually } from '../../test/support/eventually.ts'
import { freeAddress } from '../../test/support/free-ports.ts'
import { initStore } from '../../test/support/init-store.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import {
  askMember,
  MemberFailedError,
  type MemberOptions,
  openKeyValue,
  openMember,
  tcpTransport,
} from '../src/index.ts'
import { clusterComponents } from '../src/metrics/index.ts'
import { NoQuorumError } from '../src/replica/index.ts'
import { engineTest, forEachProtocol, paxosTest } from './engines/engine-test.ts'
import { type Put, Puts } from './puts.ts'
import { recordedWarnings } from './tcp/transports.ts'
import { caught } from './test-cluster.ts'

type Options = Omit<MemberOptions<Put, number>, 'machine' | 'transport'> &
  Partial<Pick<MemberOptions<Put, number>, 'transport'>>

const put = { key: 'a', value: 'a' }

async function open(options: Options) {
  const machine = new Puts()
  const member = await openMember({ transport: tcpTransport({ insecure: true }), ...options, machine })
  onTestFinished(() => member.close())
  return { member, machine }
}

/** Prepares the founders `ids` on a network in memory. */
function inMemoryNetwork(protocol: Protocol, ids: readonly number[]) {
  const [root, network] = [temporaryDirectory(), new MemoryNetwork()]
  const directory = (id: number) => join(root, `${id}`)
  const members = Object.fromEntries(ids.map((id) => [id, `member-${id}:1`]))
  const start = async (id: number, options: Partial<Options> = {}) => {
    const { member } = await open({
      protocol,
      id,
      directory: directory(id),
      members,
      create: 'if-cluster-is-new',
      transport: network.transport(),
      electionTimeoutMs: 300,
      timeoutMs: 100_000,
      onEvent: () => undefined,
      ...options,
    })
    return member
  }
  return { directory, start }
}

function writeForeignEntry(protocol: Protocol, directory: string): void {
  const data = Buffer.from('foreign')
  if (protocol === 'raft') {
    const storage = RaftStorage.open(directory, { create: true })
    const hardState = { currentTerm: 1, votedFor: undefined }
    storage.saveSync({ hardState, entries: [{ index: 1, term: 1, kind: 'command', data }] })
    storage.close()
  } else {
    const storage = PaxosStorage.open(directory, { create: true, entryCodec: bytesCodec })
    storage.appendEntry(data)
    storage.close()
  }
}

forEachProtocol((protocol, test) => {
  test('three members replicate over TCP, and a reopened member catches up', async () => {
    const directory = temporaryDirectory()
    const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
    for (const id of [1, 2, 3]) initStore(join(directory, `${id}`))
    const start = (id: number) => open({ protocol, directory: join(directory, `${id}`), id, members })
    const all = await Promise.all([1, 2, 3].map(start))
    const results = await Promise.all(
      all.map(({ member }, at) => member.propose({ key: `${at}`, value: 'a' })),
    )
    expect(results.toSorted()).toEqual([1, 2, 3])
    await all[0]?.member.close()
    expect(await all[1]?.member.propose({ key: 'more', value: 'b' })).toBe(4)
    const reopened = await start(1)
    expect(await reopened.member.read(() => reopened.machine.values.get('more'))).toBe('b')
  })

  test('a member that reopens with its old machine has the right state, and a new member refuses it', async () => {
    const [root, machine] = [temporaryDirectory(), new Puts()]
    const start = (name: string) => {
      const transport = new MemoryNetwork().transport()
      const directory = initStore(join(root, name))
      return openMember({ protocol, directory, id: 1, members: { 1: 'a:1' }, machine, transport })
    }
    for (const count of [1, 2]) {
      await using member = await start('first')
      expect(await member.propose(put)).toBe(count)
      await expect(start('second')).rejects.toThrow('replica or member has it')
    }
    await expect(start('second')).rejects.toThrow('a second time')
    expect(machine.count).toBe(2)
  })

  for (const backend of ['file', 'lmdb'] as const)
    test(`a ${backend} key-value member outlives a failed write, and rejoins over TCP`, async () => {
      const directory = temporaryDirectory()
      const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
      const failpoints = new FailpointRegistry()
      const start = async (id: number, options = {}) => {
        const store = await openKeyValue({
          protocol,
          directory: join(directory, `${id}`),
          id,
          members,
          transport: tcpTransport({ insecure: true }),
          backend,
          create: 'if-cluster-is-new',
          timeoutMs: 60_000,
          onEvent: () => undefined,
          ...options,
        })
        onTestFinished(() => store.close())
        return store
      }
      recordedWarnings()
      const [sick, healthy] = await Promise.all([start(1, { failpoints }), start(2), start(3)])
      await sick.put('a', '1')
      const watch = sick.watch()
      await watch.next()
      const resumed = watch.next()
      failpoints.arm('log.commit.before', 'return(EIO)')
      await healthy.put('b', '2')
      await eventually(() => expect(sick.member.status.state).toBe('failed'))
      await expect(sick.put('c', '3')).rejects.toThrow(MemberFailedError)
      const { status } = await askMember(join(directory, '1'), { kind: 'status', timeoutMs: 60_000 })
      expect(status).toMatchObject({ state: 'failed', failure: { reason: 'io' } })
      failpoints.disarmAll()
      await eventually(() => expect(sick.member.status).toMatchObject({ state: 'ready', failure: undefined }))
      expect((await resumed).value).toMatchObject({ kind: 'reset', entries: { length: 2 } })
      await sick.put('c', '4')
      expect((await sick.scan()).entries.map(({ key, value }) => `${key}${value}`)).toEqual([
        'a1',
        'b2',
        'c4',
      ])
    })

  test('does not create a missing store', async () => {
    const options = { protocol, directory: temporaryDirectory(), id: 1, members: { 1: await freeAddress() } }
    const error = await caught(open(options))
    expect(error).toBeInstanceOf(LogNotFoundError)
    expect(String(error)).toContain("create: 'if-cluster-is-new'")
  })

  test('a sole founder that has lost its volume does not start over', async () => {
    const directory = join(temporaryDirectory(), 'node')
    const members = { 1: await freeAddress() }
    const options = { protocol, directory, id: 1, members, create: 'if-cluster-is-new' } as const
    initStore(directory)
    const { member } = await open(options)
    await member.propose(put)
    await member.close()
    rmSync(directory, { recursive: true })

    for (const start of [open, openKeyValue]) {
      const error = await caught(start({ ...options, transport: new MemoryNetwork().transport() }))
      expect(error).toBeInstanceOf(LogNotFoundError)
      expect(String(error)).toContain('unless it is a sole founder')
    }
    expect(existsSync(directory)).toBe(false)
  })

  test('excludes a member that restarts with an empty store from the quorum', async () => {
    const warnings = recordedWarnings()
    const directory = temporaryDirectory()
    const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
    const create = (id: number) => initStore(join(directory, `${id}`))
    const start = (id: number) =>
      open({ protocol, directory: join(directory, `${id}`), id, members, timeoutMs: 30_000 })
    for (const id of [1, 2, 3]) create(id)
    const all = await Promise.all([1, 2, 3].map(start))
    await all[0]?.member.propose({ key: 'a', value: 'a' })
    await Promise.all([all[1]?.member.close(), all[2]?.member.close()])
    rmSync(join(directory, '2'), { recursive: true })
    create(2)
    await start(2)
    expect(await caught(all[0]?.member.read(() => 1, { timeoutMs: 1000 }))).toBeInstanceOf(NoQuorumError)
    await eventually(() => expect(warnings.join()).toContain('Rejected member 2: its store is stale'))
    await start(3)
    await eventually(() => expect(warnings.join()).toContain('The store of member 2 is stale'))
    expect(await all[0]?.member.propose({ key: 'b', value: 'b' })).toBe(2)
  })

  test('rejects invalid options', async () => {
    const directory = temporaryDirectory()
    const openError = async (options: object): Promise<string> =>
      String(await caught(open({ protocol, directory, id: 1, members: { 1: 'localhost:1' }, ...options })))
    expect(await openError({ id: 0 })).toMatch(/Invalid member id 0: expected a positive integer/)
    expect(await openError({ id: 2 })).toMatch(/Member 2 has no address/)
    expect(await openError({ members: { 1: '' } })).toMatch(/Invalid member address ""/)
    for (const cluster of [5, null, '', 'x'.repeat(256)])
      expect(await openError({ cluster })).toMatch(/Invalid cluster: expected a string/)
    expect(await openError({ onFailed: 'exit' })).toMatch(/Invalid onFailed/)
    expect(await openError({ members: new Map([[1, 'a:1']]), address: 'a:1' })).toMatch(/a plain object/)
    expect(await openError({ members: { 1: 'a:1', 2: 'a:1' } })).toMatch(/the same address/)
    for (const electionTimeoutMs of [0, 2 ** 40])
      expect(await openError({ electionTimeoutMs })).toMatch(/Invalid electionTimeoutMs/)
    expect(await openError({ onEvent: 1 })).toMatch(/Invalid onEvent/)
    expect(await openError({ blockingWrites: 1 })).toMatch(/Invalid blockingWrites/)
    expect(await openError({ protocol: 'zab' })).toMatch(/Invalid protocol: expected "raft" or "paxos"/)
    expect(await openError({ typo: 1 })).toMatch(/Unknown option "typo"/)
  })

  test('rejects the store of another member, cluster or protocol, and loses nothing', async () => {
    const { directory, start } = inMemoryNetwork(protocol, [1])
    initStore(directory(1))
    const member = await start(1)
    await member.propose(put)
    await expect(start(1)).rejects.toThrow(LogLockedError)
    await member.close()
    expect(member.status).toMatchObject({ protocol, state: 'stopped' })
    await expect(member.propose(put)).rejects.toThrow(ClosedError)
    await expect(start(3, { directory: directory(1), address: 'c:1' })).rejects.toThrow(IdentityMismatchError)
    await expect(start(1, { cluster: 'other' })).rejects.toThrow(IdentityMismatchError)
    const error = await caught(start(1, { protocol: protocol === 'raft' ? 'paxos' : 'raft' }))
    expect(error).toBeInstanceOf(IdentityMismatchError)
    expect(String(error)).toMatch(new RegExp(`belongs to a ${protocol} node`, 'i'))
    expect(await (await start(1)).propose(put)).toBe(2)
  })

  test('rejects the store of another program, and leaves it unlocked', async () => {
    const { directory, start } = inMemoryNetwork(protocol, [1])
    writeForeignEntry(protocol, directory(1))
    await expect(start(1)).rejects.toThrow('another program')
    openLog(directory(1)).close()
  })

  test('exports the voters, the quorum and failed leader tasks', async () => {
    const { start } = inMemoryNetwork(protocol, [1, 2])
    const registry = new Registry()
    const options = { observer: createMetrics({ registry, components: clusterComponents }), cluster: 'shop' }
    const value = (name: string) =>
      expect.poll(() => valueIn(registry, `${name}{log="shop-1"}`), { timeout: 100_000 })
    const one = await start(1, options)
    await value('member_voters').toBe(2)
    await value('member_has_quorum').toBe(0)
    const two = await start(2, options)
    await value('member_has_quorum').toBe(1)
    for (const member of [one, two]) member.whileLeading(() => Promise.reject(new Error('task')))
    await expect
      .poll(async () => `${await failuresIn(registry)}`, { timeout: 100_000 })
      .toMatch(/\d task other/)
    await two.close()
    await value('member_has_quorum').toBe(0)
  })

  test('without a toolchain, the build succeeds, and the error names what to install', () => {
    const cwd = temporaryDirectory()
    const filter = (path: string) => !/\.(map|d\.ts)$/.test(path)
    for (const path of ['package.json', 'scripts/build-engines.ts', 'engines', 'dist/src'])
      cpSync(join('cluster', path), join(cwd, path), { recursive: true, filter })
    symlinkSync(resolve('node_modules'), join(cwd, 'node_modules'))
    const node = (...args: string[]) =>
      spawnSync(process.execPath, args, { cwd, env: { PATH: cwd }, encoding: 'utf8' })
    expect(node('scripts/build-engines.ts').status).toBe(0)
    const script = `
    import { openMember, clusterComponents, tcpTransport } from 'holdfast-cluster'
    const machine = { apply() {}, save: () => [new Uint8Array()], load() {} }
    const options = { directory: 'node', id: 1, members: { 1: 'a:1', 2: 'b:1' }, create: 'if-cluster-is-new' }
    await openMember({ ...options, protocol: '${protocol}', transport: tcpTransport({ insecure: true }), machine })`
    const advice = {
      raft: /FeatureDisabledError: .*Install Go/,
      paxos: /FeatureDisabledError: .*Install Rust.*wasm32-unknown-unknown/,
    }
    expect(node('--input-type=module', '-e', script).stderr).toMatch(advice[protocol])
  })
})

engineTest('runs Raft by default, which accepts blockingWrites', async () => {
  const { directory, start } = inMemoryNetwork('raft', [1])
  initStore(directory(1))
  const member = await start(1, { protocol: undefined, blockingWrites: false })
  expect(member.status.protocol).toBe('raft')
})

paxosTest('rejects blockingWrites and 100 founders under Paxos, before it creates a store', async () => {
  const { directory, start } = inMemoryNetwork('paxos', [1])
  for (const blockingWrites of [true, false]) {
    const error = await caught(start(1, { blockingWrites }))
    expect(error).toBeInstanceOf(InvalidArgumentError)
    expect(String(error)).toMatch(/Invalid blockingWrites.*only to Raft/)
  }
  const members = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [at + 1, `member-${at}:1`]))
  await expect(start(1, { members })).rejects.toThrow('at most 99 under Paxos')
  expect(existsSync(directory(1))).toBe(false)
})

// Only the Paxos engine writes to the storage itself, so only it could hide or repeat a failure.
paxosTest('counts a failed write of the Paxos engine once, under its operation', async () => {
  const writes = ['set_promise', 'set_accepted_round', 'append_entries', 'set_decided_idx', 'trim']
  const check = async (write: string) => {
    const { start } = inMemoryNetwork('paxos', [1, 2, 3])
    const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
    const options = { snapshotAfterBytes: 1 }
    await start(1, {
      ...options,
      observer: createMetrics({ registry, components: clusterComponents }),
      failpoints,
    })
    failpoints.arm(`paxos.${write}`, '1*return(ENOSPC)')
    const [two] = await Promise.all([start(2, options), start(3, options)])
    while ((await failuresIn(registry)).length === 0) await two.propose(put)
    // An atomic write may hold other operations too.
    const failures = await failuresIn(registry)
    expect(failures).toContain(`1 ${write} no_space`)
    expect(failures.filter((failure) => !/^1 (set_|append_|trim)/.test(failure))).toStrictEqual([])
  }
  await Promise.all(writes.map(check))
})
