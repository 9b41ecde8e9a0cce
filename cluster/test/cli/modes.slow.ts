/** A member's files, its backups and the stores restored from them are private, and the command says whose they are. */
import { execFileSync } from 'node:child_process'
import { chmodSync, existsSync, mkdirSync, readdirSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import type { Protocol } from 'holdfast/internal'
import { expect, onTestFinished } from 'vitest'
import { worldReadableDirectory } from '../../../test/cli/command.ts'
import { freeAddress } from '../../../test/support/free-ports.ts'
import { initStore } from '../../../test/support/init-store.ts'
import { findExposed, modeOf, useUmask } from '../../../test/support/modes.ts'
import { testAsNobody } from '../../../test/support/test-as-nobody.ts'
import { openKeyValue, tcpTransport } from '../../src/index.ts'
import { forProtocol } from '../engines/engine-test.ts'
import { run } from './command.ts'

/** Starts a cluster of one member, and backs it up. */
async function start(protocol: Protocol, backend: 'file' | 'lmdb') {
  const home = worldReadableDirectory()
  const [directory, backup] = [initStore(join(home, 'member')), join(home, 'backups', 'backup')]
  const members = { 1: await freeAddress() }
  const transport = tcpTransport({ insecure: true })
  const kv = await openKeyValue({
    protocol,
    backend,
    directory,
    id: 1,
    members,
    transport,
    timeoutMs: 120_000,
  })
  onTestFinished(() => kv.close())
  await kv.put('key', 'secret')
  expect(await run(['backup', directory, backup, '--timeout', '100'])).toMatchObject({ code: 0 })
  return { home, directory, backup, kv }
}

for (const [name, backend] of [
  ['raft', 'file'],
  ['paxos', 'lmdb'],
] as const)
  forProtocol(name, (protocol, test) => {
    test(`a member with ${backend} state, its backup and what is restored are private under any umask`, async () => {
      useUmask(0)
      const { home, directory, backup, kv } = await start(protocol, backend)
      expect(modeOf(join(directory, 'admin.sock'))).toBe('600')
      expect(readdirSync(directory).filter((name) => name.startsWith('.'))).toEqual([])
      await kv.close()
      expect(existsSync(join(directory, 'admin.sock'))).toBe(false)
      expect(findExposed(home)).toEqual([])

      // A survivor from an earlier release.
      execFileSync('chmod', ['-R', 'go+rX', directory])
      for (const source of [backup, directory]) {
        const parent = join(worldReadableDirectory(), 'parent')
        const [created, mounted] = [join(parent, 'new'), join(parent, 'mount')]
        expect(await run(['restore', source, created, '--new-cluster'])).toMatchObject({ code: 0 })
        mkdirSync(mounted, 0o755)
        expect(await run(['restore', source, mounted, '--new-cluster'])).toMatchObject({ code: 0 })
        expect([modeOf(parent), ...findExposed(parent)]).toEqual(['777', 'mount has mode 755'])
      }
    })
  })

testAsNobody(
  'every command that is denied access names the owner (needs a world-readable checkout)',
  async () => {
    const { home, directory, backup, kv } = await start('raft', 'file')
    const output = join(home, 'output')
    mkdirSync(output)
    chmodSync(output, 0o777)
    /** Takes all permissions away, so that the test also works if it cannot change its user. */
    async function expectDenied(path: string, ...commands: readonly string[][]): Promise<void> {
      execFileSync('chmod', ['-R', 'go+rX', home])
      chmodSync(path, 0)
      for (const command of commands)
        expect.soft(await run(command, { isNobody: true }), command.join(' ')).toMatchObject({
          code: 3,
          stderr: expect.stringContaining(`${path} belongs to user ${userInfo().username}`),
        })
      chmodSync(path, 0o700)
      expect(readdirSync(output)).toEqual([])
    }
    const online = [
      ['status', directory],
      ['members', directory],
      ['backup', directory, join(output, 'backup')],
    ]
    const restore = (source: string) => ['restore', source, join(output, 'restored'), '--new-cluster']
    await expectDenied(join(directory, 'admin.sock'), ...online)
    await kv.close()
    await expectDenied(
      directory,
      ...online,
      ['verify', directory],
      ['reinstate', directory],
      restore(directory),
    )
    await expectDenied(join(directory, 'state'), restore(directory))
    await expectDenied(backup, ['verify', backup], ['inspect', backup], restore(backup))
  },
)
