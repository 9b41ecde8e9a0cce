/** Disaster recovery: bootstraps a new cluster from the backup of one member. */
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { openMember } from '../../src/cluster/index.ts'
import { RaftStorage } from '../../src/raft/index.ts'
import { run } from '../cli/command.ts'
import { engineTest } from '../engines/engine-test.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { freeAddress } from '../transport/transports.ts'
import { caught, type Put, Puts } from './test-cluster.ts'

engineTest('bootstraps a cluster from a backup under a new name, then adds a member', async () => {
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
  for (const id of [1, 2, 3, 12]) RaftStorage.open(join(home, `${id}`), { create: true }).close()
  const old = await Promise.all([1, 2, 3].map((id) => start(id, membership(1, 2, 3), 'old')))
  await old[0]?.member.propose({ key: 'a', value: 'b' })
  // The new cluster must not replay this membership change.
  await old[0]?.member.members.remove(3)
  const backup = join(home, 'backup')
  expect(await run(['backup', join(home, '1'), backup])).toMatchObject({ code: 0, stderr: '' })
  expect((await run(['inspect', backup])).stdout).toContain('cluster old, id 1')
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
  expect([...first.member.status.members.keys()]).toEqual([11])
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
  expect([...reopened.member.status.members.keys()]).toEqual([11, 12])
})
