/** Disaster recovery: bootstraps a new cluster from the backup of one member. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { bytesCodec } from '../../src/base/codec/index.ts'
import type { Protocol } from '../../src/base/index.ts'
import { openKeyValue, openMember } from '../../src/cluster/index.ts'
import { openLog } from '../../src/storage/log/index.ts'
import { PaxosStorage } from '../../src/storage/paxos/index.ts'
import { run } from '../cli/command.ts'
import { freeAddress } from '../support/free-ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { forEachProtocol, paxosTest } from './engines/engine-test.ts'
import { KeyValueProcess } from './key-value-process.ts'
import { type Put, Puts } from './puts.ts'
import { caught } from './test-cluster.ts'

const timeoutMs = 120_000

/** Starts a key-value member in its own process for each of `backends`. */
async function startProcesses(protocol: Protocol, backends: readonly ('file' | 'lmdb')[]) {
  const [home, abort] = [temporaryDirectory(), new AbortController()]
  const addresses = await Promise.all(backends.map(() => freeAddress()))
  const founders = Object.fromEntries(addresses.map((address, at) => [at + 1, address]))
  const members = backends.map((backend, at) => {
    const options = { protocol, directory: join(home, `${at + 1}`), id: at + 1, members: founders, backend }
    return new KeyValueProcess({ ...options, create: 'if-cluster-is-new' }, abort)
  })
  const killAll = async (): Promise<void> => {
    abort.abort()
    await Promise.allSettled(members.map(({ killedAt }) => killedAt))
  }
  onTestFinished(killAll)
  for (const member of members) await member.until('keys')
  return { members, killAll }
}

/** Writes `count` keys, each until it is acknowledged, and returns them in order. */
async function putKeys(member: KeyValueProcess, count: number): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, at) => `key-${at}`).sort()
  for (const key of keys) while ((await member.request('put', { key, value: key })).code !== undefined);
  return keys
}

/** Leaves a member whose only copy of the acknowledged writes is a snapshot that it has not installed. */
async function killBeforeInstall(protocol: Protocol) {
  const { members, killAll } = await startProcesses(protocol, ['file', 'file', 'lmdb'])
  const [first, second, victim] = members as [KeyValueProcess, KeyValueProcess, KeyValueProcess]
  await victim.request('isolate', true)
  const keys = await putKeys(first, 60)
  for (const member of [first, second]) {
    await member.until('keys')
    await member.until('snapshot')
  }
  await victim.request('arm', 'replica.install.before')
  await victim.request('isolate', false)
  await victim.killedAt
  await killAll()
  return { victim, keys }
}

/** Backs up a stopped member, starts a new cluster from the backup, and returns its keys. */
async function restoredKeys({ options }: KeyValueProcess): Promise<string[]> {
  const { protocol, backend } = options
  const home = temporaryDirectory()
  const [backup, directory] = [join(home, 'backup'), join(home, 'restored')]
  expect(await run(['backup', options.directory, backup, '--allow-stale'])).toMatchObject({
    code: 0,
    stderr: '',
  })
  expect(await run(['restore', backup, directory, '--new-cluster'])).toMatchObject({ code: 0, stderr: '' })
  const members = { 11: await freeAddress() }
  const kv = await openKeyValue({ protocol, backend, directory, id: 11, members, cluster: 'new', timeoutMs })
  onTestFinished(() => kv.close())
  return (await kv.scan()).entries.map(({ key }) => `${key}`)
}

/** Overwrites `text` in the log of `directory`. */
function corrupt(directory: string, text: string): void {
  for (const name of readdirSync(directory).filter((name) => name.startsWith('segment-'))) {
    const bytes = readFileSync(join(directory, name))
    const offset = bytes.indexOf(text)
    if (offset >= 0) writeFileSync(join(directory, name), bytes.fill(0xff, offset, offset + text.length))
  }
}

forEachProtocol((protocol, test) => {
  test('bootstraps a cluster from a backup under a new name, then adds a member', async () => {
    const home = temporaryDirectory()
    const addresses = Object.fromEntries(
      await Promise.all([1, 2, 3, 11, 12].map(async (id) => [id, await freeAddress()] as const)),
    )
    const membership = (...ids: readonly number[]) =>
      Object.fromEntries(ids.map((id) => [id, `${addresses[id]}`]))
    const start = async (id: number, members: Record<number, string>, cluster: string) => {
      const machine = new Puts()
      const address = addresses[id]
      const member = await openMember<Put, number>({
        protocol,
        directory: join(home, `${id}`),
        id,
        members,
        address,
        cluster,
        machine,
      })
      onTestFinished(() => member.close())
      return { member, machine }
    }
    for (const id of [1, 2, 3, 12]) openLog(join(home, `${id}`), { create: true }).close()
    const old = await Promise.all([1, 2, 3].map((id) => start(id, membership(1, 2, 3), 'old')))
    await old[0]?.member.propose({ key: 'a', value: 'b' })
    // The new cluster must not replay this membership change.
    await old[0]?.member.members.remove(3)
    const backup = join(home, 'backup')
    expect(await run(['backup', join(home, '1'), backup])).toMatchObject({ code: 0, stderr: '' })
    expect((await run(['inspect', backup])).stdout).toContain(
      `protocol ${protocol}, clock wall, cluster old, id 1`,
    )
    expect((await run(['dump', backup])).stdout).toContain('data {"key":"a","value":"b"}')
    for (const { member } of old) await member.close()
    expect(await run(['restore', backup, join(home, '11'), '--new-cluster'])).toMatchObject({
      code: 0,
      stderr: '',
    })

    expect(String(await caught(start(11, membership(11), 'old')))).toContain('Choose a new name')
    expect(String(await caught(start(11, membership(11, 12), 'new')))).toContain('must list only member 11')
    const first = await start(11, membership(11), 'new')
    expect(await first.member.propose({ key: 'c', value: 'd' })).toBe(2)
    expect(Object.keys(first.member.status.members).map(Number)).toEqual([11])
    const [, second] = await Promise.all([
      first.member.members.add(12, `${addresses[12]}`),
      start(12, membership(11), 'new'),
    ])
    expect(await second.member.read(() => [...second.machine.values])).toEqual([
      ['a', 'b'],
      ['c', 'd'],
    ])
    await first.member.close()
    const reopened = await start(11, membership(11), 'new')
    expect(await reopened.member.read(() => reopened.machine.count)).toBe(2)
    expect(Object.keys(reopened.member.status.members).map(Number)).toEqual([11, 12])
  })

  test('keeps every acknowledged write after all members were killed', async () => {
    // Both members are needed for a quorum, so each log has every write, but not the decision of the last.
    const { members, killAll } = await startProcesses(protocol, ['file', 'lmdb'])
    const keys = await putKeys(members[0] as KeyValueProcess, 12)
    await killAll()
    for (const member of members) expect(await restoredKeys(member)).toEqual(keys)
  })

  test('keeps the writes in a snapshot that was received but not installed', async () => {
    const { victim, keys } = await killBeforeInstall(protocol)
    expect(await restoredKeys(victim)).toEqual(keys)
  })
})

// Raft needs no such test, because the term of a snapshot shows whether the log matches it.
paxosTest('paxos: prefers a received snapshot to the undecided entries that it covers', async () => {
  const { victim, keys } = await killBeforeInstall('paxos')
  const storage = PaxosStorage.open(victim.options.directory, { entryCodec: bytesCodec })
  // An isolated leader accepts entries that the others never decide.
  storage.appendEntries(Array(storage.snapshots.list()[0]?.index).fill(new Uint8Array()))
  storage.close()
  expect(await restoredKeys(victim)).toEqual(keys)
})

// Raft needs no such test, because it records its configurations only in the log.
paxosTest(
  'paxos: bootstraps a cluster from a salvaged log that ends before its last membership changes',
  async () => {
    const home = temporaryDirectory()
    const start = async (id: number, members: Record<number, string>, address: string, cluster: string) => {
      const machine = new Puts()
      const options = { directory: join(home, `${id}`), id, members, address, cluster, machine }
      const member = await openMember({
        ...options,
        protocol: 'paxos',
        create: 'if-cluster-is-new',
        timeoutMs,
      })
      onTestFinished(() => member.close())
      return { member, machine }
    }
    const [one, two] = [await freeAddress(), await freeAddress()]
    const old = await start(1, { 1: one }, one, 'old')
    await old.member.propose({ key: 'kept', value: 'a' })
    for (let count = 0; count < 30; count++)
      await old.member.propose({ key: 'lost', value: `mark-${count}.` })
    const [, joined] = await Promise.all([old.member.members.add(2, two), start(2, { 1: one }, two, 'old')])
    for (const { member } of [joined, old]) await member.close()
    corrupt(join(home, '1'), 'mark-0.')
    expect(await run(['salvage', join(home, '1'), join(home, 'salvaged')])).toMatchObject({ code: 1 })
    const restored = await run(['restore', join(home, 'salvaged'), join(home, '11'), '--new-cluster'])
    expect(restored).toMatchObject({ code: 0, stdout: expect.stringContaining('were not restored') })

    const first = await start(11, { 11: one }, one, 'new')
    const [, second] = await Promise.all([
      first.member.members.add(12, two),
      start(12, { 11: one }, two, 'new'),
    ])
    expect(await second.member.propose({ key: 'new', value: 'b' })).toBe(2)
    expect([...second.machine.values.keys()]).toEqual(['kept', 'new'])
  },
)
