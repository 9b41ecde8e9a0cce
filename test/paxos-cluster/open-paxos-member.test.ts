import { spawnSync } from 'node:child_process'
import { cpSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { Registry } from 'prom-client'
import { expect, onTestFinished } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { createBackup, restoreBackup } from '../../src/cli/copy-stores.ts'
import { bytesCodec } from '../../src/codec/index.ts'
import { Path } from '../../src/files/index.ts'
import { InvalidArgumentError, LogLockedError, LogNotFoundError } from '../../src/index.ts'
import { createMetrics } from '../../src/metrics/index.ts'
import { PaxosStorage } from '../../src/paxos/index.ts'
import {
  IdentityMismatchError,
  MemberClosedError,
  openPaxosMember,
  type PaxosMemberOptions,
} from '../../src/paxos-cluster/index.ts'
import { RaftStorage } from '../../src/raft/index.ts'
import { paxosLog, Replica } from '../../src/replica/index.ts'
import { MemoryNetwork } from '../../src/simulation/index.ts'
import { paxosTest as test } from '../engines/engine-test.ts'
import { failuresIn, valueIn } from '../metrics/scrape.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

function counters() {
  const [root, network] = [temporaryDirectory(), new MemoryNetwork()]
  const directory = (id: number) => join(root, `${id}`)
  for (const id of [1, 2, 3]) PaxosStorage.open(directory(id), { create: true }).close()
  const open = async (id: number, options: Partial<PaxosMemberOptions<number, number>> = {}) => {
    let sum = 0
    const member = await openPaxosMember<number, number>({
      id,
      directory: directory(id),
      members: { 1: 'a:1', 2: 'b:1', 3: 'c:1' },
      transport: network.transport(),
      electionTimeoutMs: 200,
      timeoutMs: 100_000,
      machine: {
        apply(amount) {
          sum += amount
          return sum
        },
        save: () => [Buffer.from(`${sum}`)],
        async load(data) {
          sum = Number(await text(data))
        },
      },
      ...options,
    })
    onTestFinished(() => member.close())
    return member
  }
  return { directory, open }
}

test('rejects the store of another member, cluster or configuration, and loses nothing', async () => {
  const { directory, open } = counters()
  const [one] = await Promise.all([open(1), open(2)])
  await one.propose(5)
  await one.close()
  expect(one.status.state).toBe('stopped')
  await expect(one.propose(1)).rejects.toThrow(MemberClosedError)
  await expect(open(3, { directory: directory(1) })).rejects.toThrow(IdentityMismatchError)
  await expect(open(1, { cluster: 'other' })).rejects.toThrow(IdentityMismatchError)
  await expect(open(1, { members: { 1: 'a:1', 2: 'b:1' } })).rejects.toThrow(IdentityMismatchError)
  expect(await (await open(1)).propose(2)).toBe(7)
})

test('rejects a missing, locked or foreign store, and leaves it unlocked', async () => {
  const { directory, open } = counters()
  await expect(open(1, { directory: directory(4) })).rejects.toThrow(LogNotFoundError)
  await expect(open(1, { directory: directory(4) })).rejects.not.toThrow('create: true')
  const raft = RaftStorage.open(directory(1))
  await expect(open(1)).rejects.toThrow(LogLockedError)
  raft.saveSync({ hardState: { currentTerm: 1, votedFor: 'a' } })
  raft.close()
  await expect(open(1)).rejects.toThrow('belongs to a Raft node')
  RaftStorage.open(directory(1)).close()
  const paxos = PaxosStorage.open(directory(2), { entryCodec: bytesCodec })
  paxos.appendEntry(Buffer.from('foreign'))
  paxos.close()
  await expect(open(2)).rejects.toThrow('another program')
})

test('rejects a store restored from a backup, whose state a replica can still read', async () => {
  const { directory, open } = counters()
  const [one] = await Promise.all([open(1), open(2)])
  await one.propose(5)
  await one.close()
  await createBackup(new Path(directory(1)), new Path(directory(8)))
  await restoreBackup(new Path(directory(8)), new Path(directory(9)))
  await expect(open(1, { directory: directory(9) })).rejects.toThrow('restored from a backup')
  const storage = PaxosStorage.open(directory(9), { entryCodec: bytesCodec })
  onTestFinished(() => storage.close())
  const applied: unknown[] = []
  const machine = { apply: (command: unknown) => applied.push(command), save: () => [], async load() {} }
  const replica = await Replica.open({ log: paxosLog(storage), snapshots: storage.snapshots, machine })
  await replica.close()
  expect(applied).toEqual([5])
})

test('rejects invalid options', async () => {
  const { open } = counters()
  for (const options of [
    { id: 0 },
    { id: 4 },
    { members: { 1: 'a:1' } },
    { members: { 1: 'a:1', 2: 'a:1' } },
    { address: 'moved:1' },
    { electionTimeoutMs: 0 },
    { electionTimeoutMs: 2 ** 40 },
    { onEvent: 1 as never },
    { onFailed: 1 as never },
    { id: 1, typo: 1 },
  ])
    await expect(open(1, options)).rejects.toThrow(InvalidArgumentError)
})

test('exports the member that blocks trimming as a metric', async () => {
  const { open } = counters()
  const registry = new Registry()
  const options = { observer: createMetrics({ registry }), snapshotAfterBytes: 1 }
  const [one] = await Promise.all([open(1, options), open(2, options)])
  await one.propose(1)
  const metrics = () => expect.poll(() => registry.metrics(), { timeout: 100_000 })
  await metrics().toMatch(/^holdfast_trim_blocked{.*member="3".*} 1$/m)
  await one.members.remove(3)
  await metrics().not.toMatch(/^holdfast_trim_blocked/m)
})

test('counts a failed write of the engine once, under its operation', async () => {
  const writes = ['set_promise', 'set_accepted_round', 'append_entries', 'set_decided_idx', 'trim']
  const check = async (write: string) => {
    const { open } = counters()
    const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
    const options = { snapshotAfterBytes: 1, onFailed: () => undefined, onEvent: () => undefined }
    await open(1, { ...options, observer: createMetrics({ registry }), failpoints })
    failpoints.arm(`paxos.${write}`, '1*return(ENOSPC)')
    const [two] = await Promise.all([open(2, options), open(3, options)])
    while ((await failuresIn(registry)).length === 0) await two.propose(1)
    // An atomic write may hold other operations too.
    const failures = await failuresIn(registry)
    expect(failures).toContain(`1 ${write} no_space`)
    expect(failures.filter((failure) => !/^1 (set_|append_|trim)/.test(failure))).toStrictEqual([])
  }
  await Promise.all(writes.map(check))
})

test('exports the voters, the quorum and failed leader tasks', async () => {
  const { open } = counters()
  const registry = new Registry()
  const options = { observer: createMetrics({ registry }), cluster: 'shop', onEvent: () => undefined }
  const value = (name: string) =>
    expect.poll(() => valueIn(registry, `${name}{log="shop-1"}`), { timeout: 100_000 })
  const one = await open(1, options)
  await value('member_voters').toBe(3)
  await value('member_has_quorum').toBe(0)
  const two = await open(2, options)
  await value('member_has_quorum').toBe(1)
  for (const member of [one, two]) member.whileLeading(() => Promise.reject(new Error('task')))
  await expect
    .poll(async () => `${await failuresIn(registry)}`, { timeout: 100_000 })
    .toMatch(/\d task other/)
  await two.close()
  await value('member_has_quorum').toBe(0)
})

test('without cargo, the build succeeds, the storage works, and the error names what to install', () => {
  const cwd = temporaryDirectory()
  const filter = (path: string) => !/\.(map|ts)$/.test(path)
  for (const path of ['package.json', 'scripts/build-engines.mjs', 'engines', 'dist/src', 'dist/failpoints'])
    cpSync(path, join(cwd, path), { recursive: true, filter })
  symlinkSync(resolve('node_modules'), join(cwd, 'node_modules'))
  const node = (...args: string[]) =>
    spawnSync(process.execPath, args, { cwd, env: { PATH: cwd }, encoding: 'utf8' })
  expect(node('scripts/build-engines.mjs')).toMatchObject({
    status: 0,
    stderr: expect.stringContaining('rustc was not found'),
  })
  const script = `
    import { PaxosStorage } from 'holdfast/paxos'
    import { openPaxosMember } from 'holdfast/paxos-cluster'
    PaxosStorage.open('node', { create: true }).close()
    const machine = { apply() {}, save: () => [], load() {} }
    await openPaxosMember({ directory: 'node', id: 1, members: { 1: 'a:1', 2: 'b:1' }, machine })`
  expect(node('--input-type=module', '-e', script).stderr).toMatch(
    /FeatureDisabledError: .*Install Rust.*wasm32-unknown-unknown/,
  )
})
