/** `holdfast-cluster status` and `holdfast-cluster members`, against a member in this process. */

import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { Protocol } from 'holdfast/internal'
import { expect, onTestFinished } from 'vitest'
import { freeAddress } from '../../../test/support/free-ports.ts'
import { initStore } from '../../../test/support/init-store.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { openMember, tcpTransport } from '../../src/index.ts'
import { forProtocol } from '../engines/engine-test.ts'
import { Puts } from '../puts.ts'
import { recordedWarnings } from '../tcp/transports.ts'
import { run } from './command.ts'

async function open(protocol: Protocol, members: Record<number, string>) {
  recordedWarnings()
  // On Linux, use a path that is too long for a socket address.
  const directory = join(temporaryDirectory(), process.platform === 'linux' ? 'n'.repeat(120) : 'n')
  const member = await openMember({
    protocol,
    directory: initStore(directory),
    id: 1,
    members,
    transport: tcpTransport({ insecure: true }),
    machine: new Puts(),
  })
  onTestFinished(() => member.close())
  const holdfast = async (command: string, ...words: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await run([command, directory, ...words])
    return `${code} ${stdout}${stderr}`
  }
  return { member, holdfast, socket: join(directory, 'admin.sock') }
}

forProtocol('raft', (protocol, test) => {
  test('status names the missing founder, and fails once the member has closed', async () => {
    const { member, holdfast, socket } = await open(protocol, { 1: await freeAddress(), 2: '127.0.0.1:1' })
    expect(statSync(socket).mode & 0o777).toBe(0o600)
    expect(await holdfast('status')).toMatch(
      new RegExp(`^1 ${protocol} member 1: no-leader\nno cluster yet.*:1 {2}voter, unreachable`, 's'),
    )
    await member.close()
    expect(existsSync(socket)).toBe(false)
    expect(await holdfast('status')).toMatch(/^3 holdfast-cluster: Cannot reach a member/)
  })

  test('members reports mistakes, and the cluster stays ready', async () => {
    const { member, holdfast } = await open(protocol, { 1: await freeAddress() })
    await member.read(() => undefined, { timeoutMs: 60_000 })
    expect(await holdfast('members', 'add', '2')).toMatch(/^2 .*add ID HOST:PORT/)
    expect(await holdfast('members', 'add', '2', '127.0.0.1')).toMatch(/^2 .*expected host:port/)
    expect(await holdfast('members', 'add', '2', '127.0.0.1:1', '--timeout', '2')).toMatch(/^3 .*Timed out/)
    expect(await holdfast('status')).toMatch(
      new RegExp(`^0 ${protocol} member 1: ready.*:1 {2}learner, unreachable`, 's'),
    )
  })
})
