import { MemoryNetwork } from 'holdfast/internal/simulation'
import { NoQuorumError, openMember } from 'holdfast-cluster'
import { expect, onTestFinished } from 'vitest'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { engineTest } from './engines/engine-test.ts'

engineTest('partitions real members', async () => {
  const network = new MemoryNetwork()
  const open = async (id: number) => {
    const member = await openMember({
      id,
      directory: temporaryDirectory(),
      create: 'if-cluster-is-new',
      members: { 1: 'a:1', 2: 'b:1' },
      machine: { apply: (command: string) => command, save: () => [new Uint8Array()], load: () => undefined },
      transport: network.transport(),
      timeoutMs: 100_000,
    })
    onTestFinished(() => member.close())
    return member
  }
  const [first, second] = [await open(1), await open(2)]
  expect(await first.propose('a')).toBe('a')
  network.isolate(2)
  await expect(second.read(() => 0, { timeoutMs: 300 })).rejects.toThrow(NoQuorumError)
  network.heal()
  expect(await second.propose('b')).toBe('b')
})
