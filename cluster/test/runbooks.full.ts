/** Follows the procedures of cluster/docs/runbook.md with the `holdfast-cluster` command, on real files. */

import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Protocol } from 'holdfast/internal'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import { expect, onTestFinished, vi } from 'vitest'
import { initStore } from '../../test/support/init-store.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { openMember, StateDivergedError } from '../src/index.ts'
import { run } from './cli/command.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { Puts } from './puts.ts'

const timeoutMs = 60_000

function createSite(protocol: Protocol) {
  const [home, network] = [temporaryDirectory(), new MemoryNetwork()]
  const copy = join(home, 'copy')
  async function open(id: number, founders = [1, 2, 3], host = id) {
    const [machine, directory, address] = [new Puts(), join(home, `${host}`), `member-${host}:1`]
    const member = await openMember({
      protocol,
      id,
      directory: initStore(directory),
      address,
      machine,
      timeoutMs,
      cluster: `founded-by-${founders[0]}`,
      members: Object.fromEntries(founders.map((founder) => [founder, `member-${founder}:1`])),
      transport: network.transport(),
      onEvent() {},
    })
    onTestFinished(() => member.close())
    return { member, machine, directory, address, put: (value = 'a') => member.propose({ key: 'a', value }) }
  }
  async function restore(source: string) {
    await holdfast(0, 'restore', source, join(home, '11'), '--new-cluster')
    return await open(11, [11])
  }
  return { copy, open, restore }
}

/** Checks the exit code, and returns the output. */
async function holdfast(expectedCode: number, ...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(words)
  expect(code, stdout + stderr).toBe(expectedCode)
  return stdout + stderr
}

/** Writes ten commands, and corrupts the first in the member's newest segment. */
async function damageLog({ directory, put }: { directory: string; put(value?: string): Promise<number> }) {
  await put('marker')
  for (let count = 1; count < 10; count++) await put()
  for (const name of readdirSync(directory).filter((name) => name.startsWith('segment-'))) {
    const bytes = readFileSync(join(directory, name))
    const offset = bytes.indexOf('marker')
    if (offset >= 0)
      writeFileSync(join(directory, name), bytes.subarray(0, offset + 1).fill(0, offset), { flag: 'r+' })
  }
  await holdfast(1, 'verify', directory)
  await holdfast(0, 'status', directory)
}

forEachProtocol((protocol, test) => {
  test('restores a diverged member, and rebuilds it with the commands that it prints', async () => {
    const { copy, open, restore } = createSite(protocol)
    const [healthy, , victim] = await Promise.all([open(1), open(2), open(3)])
    await victim.put()
    // Only the checksum that follows the snapshot may differ, or the member could stop before it has one.
    victim.machine.values.set('only here', 'kept')
    await victim.member.snapshot()
    victim.machine.count += 100
    await healthy.put()
    await vi.waitFor(() => expect(victim.member.status.state).toBe('failed'), timeoutMs)
    const advice = await holdfast(1, 'status', victim.directory)
    expect(await holdfast(3, 'backup', victim.directory, copy)).toMatch(
      /has diverged.*"holdfast-cluster restore"/s,
    )

    const values: Record<string, string> = { DIR: healthy.directory, ID: '4', 'HOST:PORT': 'member-4:1' }
    const [remove = [], add = []] = [...advice.matchAll(/"holdfast-cluster (.*?)"/g)].map(
      ([, command = '']) => command.split(' ').map((word) => values[word] ?? word),
    )
    await victim.member.close()
    await expect(open(3)).rejects.toThrow(StateDivergedError)
    expect(await holdfast(2, 'reinstate', victim.directory)).toContain('diverged: a majority had')
    expect(await holdfast(1, 'verify', victim.directory)).toContain('has diverged')
    await holdfast(0, ...remove)
    const successor = await open(4)
    await holdfast(0, ...add)
    expect(await successor.put()).toBe(3)
    expect(Object.keys(successor.member.status.members)).toEqual(['1', '2', '4'])
    expect((await restore(victim.directory)).machine.values.get('only here')).toBe('kept')
  })

  test('replaces a ready member that fails verify, on the same host', async () => {
    const { open } = createSite(protocol)
    const [healthy, , victim] = await Promise.all([open(1), open(2), open(3)])
    await Promise.all([healthy.member.ready(), victim.member.ready()])
    await damageLog(victim)
    await holdfast(0, 'verify', healthy.directory)
    await victim.member.close()
    await expect(open(3)).rejects.toThrow('cannot repair its store')
    await holdfast(0, 'members', healthy.directory, 'remove', '3')
    await expect(open(4, [1, 2, 3], 3)).rejects.toThrow('an empty directory')
    rmSync(victim.directory, { recursive: true })
    const successor = await open(4, [1, 2, 3], 3)
    await holdfast(0, 'members', healthy.directory, 'add', '4', successor.address)
    expect(await successor.put()).toBe(11)
    await holdfast(0, 'verify', successor.directory)
  })

  test('a backup keeps every write of a sole member that fails verify', async () => {
    const { copy, open, restore } = createSite(protocol)
    const sole = await open(1, [1])
    await damageLog(sole)
    await holdfast(0, 'backup', sole.directory, copy)
    await sole.member.close()
    expect(await (await restore(copy)).put()).toBe(11)
  })
})
