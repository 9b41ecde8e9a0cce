/** `holdfast-cluster reinstate`, on a member that a stranger has retired. */

import { cpSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { openLog } from 'holdfast'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import { expect, onTestFinished, vi } from 'vitest'
import { initStore } from '../../../test/support/init-store.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { openMember, StaleStoreError } from '../../src/index.ts'
import { forProtocol } from '../engines/engine-test.ts'
import { Puts } from '../puts.ts'
import { recordedWarnings } from '../tcp/transports.ts'
import { run } from './command.ts'

/** Copies a store, and makes the copy lack an old segment, which its member would fetch from a peer. */
function copyWithLostSegment(directory: string): string {
  const copy = join(temporaryDirectory(), 'copy')
  cpSync(directory, copy, { recursive: true })
  const log = openLog(copy, { segmentBytes: 4096 })
  for (let count = 0; count < 4; count++)
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(2 ** 20)] }])
  log.close()
  const [oldest = ''] = readdirSync(copy)
    .filter((name) => name.startsWith('segment-'))
    .sort()
  rmSync(join(copy, oldest))
  expect(() => openLog(copy)).toThrow('is missing')
  return copy
}

forProtocol('paxos', (protocol, test) => {
  test('removes a mark only from a stopped member, and only when confirmed', async () => {
    recordedWarnings()
    const [root, network] = [temporaryDirectory(), new MemoryNetwork()]
    const open = async (name: string, id: number, members: Record<number, string>) => {
      const member = await openMember({
        protocol,
        directory: initStore(join(root, name)),
        id,
        members,
        machine: new Puts(),
        transport: network.transport(),
        create: 'if-cluster-is-new',
        timeoutMs: 60_000,
      })
      onTestFinished(() => member.close())
      return member
    }
    const reinstate = async (...flags: readonly string[]): Promise<string> => {
      const { code, stdout, stderr } = await run(['reinstate', join(root, 'new'), ...flags])
      return `${code} ${stdout}${stderr}`
    }
    const founders = { 1: 'a:1', 2: 'b:1' }
    const [former, stranger] = [await open('1', 1, founders), await open('2', 2, founders)]
    await stranger.read(() => undefined)
    await former.close()
    const retired = await open('new', 1, { 1: 'a:1' })
    await vi.waitUntil(() => retired.status.state === 'stopped', { timeout: 60_000 })
    await Promise.all([retired.close(), stranger.close()])

    expect(await reinstate()).toMatch(/^2 .*stale: according to member 2.*--store-is-current/s)
    await expect(open('new', 1, { 1: 'a:1' })).rejects.toThrow(StaleStoreError)
    expect(await run(['verify', join(root, 'new')])).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('is stale'),
    })
    const damaged = copyWithLostSegment(join(root, 'new'))
    expect(await run(['reinstate', damaged, '--store-is-current'])).toMatchObject({ code: 0, stderr: '' })
    expect(await reinstate('--store-is-current')).toMatch(/^0 Removed these marks/)
    expect(await reinstate()).toMatch(/^0 .*has no mark/)
    const reinstated = await open('new', 1, { 1: 'a:1' })
    expect(await reinstated.propose({ key: 'a', value: 'a' })).toBe(1)
    expect(await reinstate('--store-is-current')).toMatch(/^3 /)
  })
})
