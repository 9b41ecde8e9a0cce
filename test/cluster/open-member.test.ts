/** Tests of the public API with on-disk stores and TCP. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { LogNotFoundError } from '../../src/base/index.ts'
import { MemberFailedError, NoQuorumError, openKeyValue, openMember } from '../../src/cluster/index.ts'
import { askMember } from '../../src/cluster/internal.ts'
import { RaftStorage } from '../../src/raft/index.ts'
import { engineTest } from '../engines/engine-test.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { eventually, freeAddress, recordedWarnings } from '../transport/transports.ts'
import { caught, type Put, Puts } from './test-cluster.ts'

async function open(options: Omit<Parameters<typeof openMember<Put, number>>[0], 'machine'>) {
  const machine = new Puts()
  const member = await openMember({ ...options, machine })
  onTestFinished(() => member.close())
  return { member, machine }
}

engineTest('three members replicate over TCP, and a reopened member catches up', async () => {
  const directory = temporaryDirectory()
  const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
  for (const id of [1, 2, 3]) RaftStorage.open(join(directory, `${id}`), { create: true }).close()
  const start = (id: number) => open({ directory: join(directory, `${id}`), id, members })
  const all = await Promise.all([1, 2, 3].map(start))
  const results = await Promise.all(all.map(({ member }, at) => member.propose({ key: `${at}`, value: 'a' })))
  expect(results.toSorted()).toEqual([1, 2, 3])
  await all[0]?.member.close()
  expect(await all[1]?.member.propose({ key: 'more', value: 'b' })).toBe(4)
  const reopened = await start(1)
  expect(await reopened.member.read(() => reopened.machine.values.get('more'))).toBe('b')
})

for (const backend of ['file', 'lmdb'] as const)
  engineTest(`a ${backend} key-value member outlives a failed write, and rejoins over TCP`, async () => {
    const directory = temporaryDirectory()
    const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
    const failpoints = new FailpointRegistry()
    const start = async (id: number, options = {}) => {
      const store = await openKeyValue({
        directory: join(directory, `${id}`),
        id,
        members,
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
    const watchError = caught(watch.next())
    failpoints.arm('log.commit.before', 'return(EIO)')
    await healthy.put('b', '2')
    expect(await watchError).toBeInstanceOf(MemberFailedError)
    await expect(sick.put('c', '3')).rejects.toThrow(MemberFailedError)
    const { status } = await askMember(join(directory, '1'), { kind: 'status', timeoutMs: 60_000 })
    expect(status).toMatchObject({ state: 'failed', failure: { reason: 'io' } })
    failpoints.disarmAll()
    await eventually(() => expect(sick.member.status).toMatchObject({ state: 'ready', failure: undefined }))
    await sick.put('c', '4')
    expect((await sick.scan()).entries.map(({ key, value }) => `${key}${value}`)).toEqual(['a1', 'b2', 'c4'])
  })

engineTest('does not create a missing store', async () => {
  const options = { directory: temporaryDirectory(), id: 1, members: { 1: await freeAddress() } }
  expect(await caught(open(options))).toBeInstanceOf(LogNotFoundError)
})

engineTest('excludes a member that restarts with an empty store from the quorum', async () => {
  const warnings = recordedWarnings()
  const directory = temporaryDirectory()
  const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
  const create = (id: number) => RaftStorage.open(join(directory, `${id}`), { create: true }).close()
  const start = (id: number) => open({ directory: join(directory, `${id}`), id, members, timeoutMs: 30_000 })
  for (const id of [1, 2, 3]) create(id)
  const all = await Promise.all([1, 2, 3].map(start))
  await all[0]?.member.propose({ key: 'a', value: 'a' })
  await Promise.all([all[1]?.member.close(), all[2]?.member.close()])
  rmSync(join(directory, '2'), { recursive: true })
  create(2)
  await start(2)
  expect(await caught(all[0]?.member.read(() => 1, { timeoutMs: 1000 }))).toBeInstanceOf(NoQuorumError)
  await eventually(() => expect(warnings.join()).toContain('The store of member 2 is stale'))
  await start(3)
  expect(await all[0]?.member.propose({ key: 'b', value: 'b' })).toBe(2)
})

engineTest('rejects invalid options', async () => {
  const directory = temporaryDirectory()
  const openError = async (options: object): Promise<string> =>
    String(await caught(open({ directory, id: 1, members: { 1: 'localhost:1' }, ...options })))
  expect(await openError({ id: 0 })).toMatch(/Invalid member id 0: expected a positive integer/)
  expect(await openError({ id: 2 })).toMatch(/Member 2 has no address/)
  expect(await openError({ members: { 1: '' } })).toMatch(/Invalid member address ""/)
  for (const cluster of [5, null, '', 'x'.repeat(256)])
    expect(await openError({ cluster })).toMatch(/Invalid cluster: expected a string/)
  expect(await openError({ onFailed: 'exit' })).toMatch(/Invalid onFailed/)
  expect(await openError({ members: new Map([[1, 'a:1']]), address: 'a:1' })).toMatch(/a plain object/)
})
