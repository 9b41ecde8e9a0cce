import { readdirSync, statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { Protocol } from 'holdfast/internal'
import { expect, onTestFinished } from 'vitest'
import { freeAddress } from '../../test/support/free-ports.ts'
import { initStore } from '../../test/support/init-store.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { openKeyValue, openMember, tcpTransport } from '../src/index.ts'
import { run } from './cli/command.ts'
import { forProtocol } from './engines/engine-test.ts'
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
    const directory = initStore(join(home, `${at + 1}`))
    return new KeyValueProcess({ protocol, directory, id: at + 1, members: founders, backend }, abort)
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

/** Returns the path of a new backup. */
async function backUp({ options }: KeyValueProcess): Promise<string> {
  const backup = join(temporaryDirectory(), 'backup')
  const { code, stderr } = await run(['backup', options.directory, backup, '--timeout', '100'])
  expect(code, stderr).toBe(0)
  return backup
}

/** Starts a new cluster from a backup or a directory, and returns its keys. */
async function restoredKeys({ options }: KeyValueProcess, backup: string): Promise<string[]> {
  const { protocol, backend } = options
  const directory = join(temporaryDirectory(), 'restored')
  expect(await run(['restore', backup, directory, '--new-cluster'])).toMatchObject({ code: 0, stderr: '' })
  const members = { 11: await freeAddress() }
  const kv = await openKeyValue({
    protocol,
    backend,
    directory,
    id: 11,
    members,
    transport: tcpTransport({ insecure: true }),
    cluster: 'new',
    timeoutMs,
  })
  onTestFinished(() => kv.close())
  return (await kv.scan({ limit: 1_000_000, maxBytes: 2 ** 30 })).entries.map(({ key }) => `${key}`)
}

forProtocol('raft', (protocol, test) => {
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
        transport: tcpTransport({ insecure: true }),
        address,
        cluster,
        machine,
      })
      onTestFinished(() => member.close())
      return { member, machine }
    }
    for (const id of [1, 2, 3, 12]) initStore(join(home, `${id}`))
    const old = await Promise.all([1, 2, 3].map((id) => start(id, membership(1, 2, 3), 'old')))
    await old[0]?.member.propose({ key: 'a', value: 'b' })
    // The new cluster must not replay this membership change.
    await old[0]?.member.members.remove(3)
    const backup = join(home, 'backup')
    expect(await run(['backup', join(home, '1'), backup])).toMatchObject({ code: 0, stderr: '' })
    expect(statSync(backup).mode & 0o777).toBe(0o600)
    expect((await run(['verify', backup])).stdout).toContain(`backup of ${protocol} cluster "old"`)
    symlinkSync(join(home, '1'), join(home, 'link'), 'junction')
    for (const [message, ...args] of [
      ['already exists', 'backup', join(home, '1'), backup],
      ['No cluster member', 'backup', join(home, '12'), join(home, 'other')],
      ['on one host only', 'restore', backup, join(home, '11')],
      ['not an empty directory', 'restore', backup, join(home, '12'), '--new-cluster'],
      ['No cluster member', 'restore', join(home, '12'), join(home, '11'), '--new-cluster'],
      ['is inside', 'restore', join(home, '1'), join(home, '1', 'new'), '--new-cluster'],
      ['is inside', 'restore', join(home, 'link'), join(home, '1', 'new'), '--new-cluster'],
    ] as const)
      expect(await run(args)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) })
    expect(await run(['restore', join(home, '1'), join(home, '11'), '--new-cluster'])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('has it open'),
    })
    for (const { member } of old) await member.close()
    expect(await run(['restore', backup, join(home, '11'), '--new-cluster'])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('one host only'),
      stderr: '',
    })

    expect(String(await caught(start(11, membership(11), 'old')))).toContain('Choose a new name')
    expect(String(await caught(start(11, membership(11, 12), 'new')))).toContain(
      'must list only member 11. Restore on one host only',
    )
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

  test('a backup of any member under load has every write that was acknowledged before it began', async () => {
    const { members, killAll } = await startProcesses(protocol, ['file', 'lmdb', 'file'])
    const acknowledged = await putKeys(members[0] as KeyValueProcess, 50)
    let isWriting = true
    const writers = members.map(async (member) => {
      for (let count = 0; isWriting; count++) {
        const key = `${member.options.id}-${count}`
        if ((await member.request('put', { key, value: key })).code === undefined) acknowledged.push(key)
      }
    })
    const backups = []
    for (const member of members)
      backups.push({ member, keys: [...acknowledged], backup: await backUp(member) })
    isWriting = false
    await Promise.all(writers)
    await killAll()
    expect(backups.at(-1)?.keys.length).toBeGreaterThan(50)
    for (const { member, keys, backup } of backups) {
      const restored = new Set(await restoredKeys(member, backup))
      expect(keys.filter((key) => !restored.has(key))).toEqual([])
    }
  })

  test('a backup that is killed leaves no file that restore accepts', async () => {
    const { members } = await startProcesses(protocol, ['file'])
    const [member, home] = [members[0] as KeyValueProcess, temporaryDirectory()]
    await putKeys(member, 200)
    const env = { FAILPOINTS: 'snapshot.read=1*off->crash' }
    expect(await run(['backup', member.options.directory, join(home, 'backup')], { env })).toMatchObject({
      code: null,
    })
    const [left = '', ...others] = readdirSync(home)
    expect([left, others]).toEqual([expect.stringMatching(/^backup\.unfinished-/), []])
    expect(await run(['restore', join(home, left), join(home, 'new'), '--new-cluster'])).toMatchObject({
      code: 1,
    })
  })

  test('keeps the writes in a snapshot that was received but not installed', async () => {
    const { victim, keys } = await killBeforeInstall(protocol)
    // The position counts the snapshot, or an older backup would seem to be the better source.
    const { stdout } = await run(['verify', victim.options.directory])
    const [, index] = /position: .*(?:last entry|decided) index (\d+)/.exec(stdout) ?? []
    expect(Number(index), stdout).toBeGreaterThan(keys.length)
    expect(await restoredKeys(victim, victim.options.directory)).toEqual(keys)
  })
})
