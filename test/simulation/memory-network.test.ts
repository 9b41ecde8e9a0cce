import { expect, onTestFinished, test, vi } from 'vitest'
import { openMember } from '../../src/cluster/index.ts'
import type { Transport } from '../../src/network/index.ts'
import { MemoryNetwork } from '../../src/network/index.ts'
import { NoQuorumError } from '../../src/state/replica/index.ts'
import { engineTest } from '../cluster/engines/engine-test.ts'
import { peersOf } from '../cluster/tcp/transports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const ids = [1, 2, 3]

async function connect(manual = true) {
  const network = new MemoryNetwork({ manual })
  const received: string[] = []
  const start = async (id: number): Promise<Transport> => {
    const transport = network.transport()
    await transport.start(
      { cluster: 'test', id, address: `host:${id}` },
      {
        greeted: () => undefined,
        message: (from, message) => received.push(`${from}>${id}${message}`),
        snapshot: async () => ({
          offset: 1,
          write: async (chunk) => {
            received.push(`${chunk}`)
            if (`${chunk}` === 'hang') await new Promise(() => undefined)
          },
          finish: async () => void received.push('finished'),
        }),
      },
    )
    transport.setPeers(peersOf(id, new Map(ids.map((member) => [member, `host:${member}`]))))
    return transport
  }
  const transports = await Promise.all([start(1), start(2), start(3)])
  const step = (): string => {
    network.step()
    return received.splice(0).join(' ')
  }
  const workingLinks = (): string => {
    step()
    for (const transport of transports) for (const to of ids) transport.send([to], [Buffer.of()])
    return step()
  }
  step()
  return { network, sender: transports[0], receiver: transports[1], received, start, step, workingLinks }
}

test('isolates, partitions and heals', async () => {
  const { network, workingLinks } = await connect()
  const undo = network.isolate(1)
  expect(workingLinks()).toBe('2>3 3>2')
  network.partition([2], [3])
  expect(workingLinks()).toBe('')
  undo()
  expect(workingLinks()).toBe('1>2 1>3 2>1 3>1')
  network.heal()
  expect(workingLinks()).toBe('1>2 1>3 2>1 2>3 3>1 3>2')
})

test.each([
  ['drop', ['1>2a 1>2c', '']],
  ['delay', ['1>2a 1>2c', '1>2b']],
  ['duplicate', ['1>2a 1>2b 1>2c', '1>2b']],
] as const)('can %s every second message', async (kind, expected) => {
  const { network, sender, step } = await connect()
  network.inject({ kind, from: 1, every: 2 })
  for (const text of 'abc') sender.send([2], [Buffer.from(text)])
  expect([step(), step()]).toEqual(expected)
})

test('delivers unaided, resumes a snapshot at the offset, and fails it on a cut link', async () => {
  const { network, sender, received } = await connect(false)
  sender.send([2], [Buffer.from('a')])
  await vi.waitUntil(() => received.length > 0, { timeout: 60_000 })
  const transfer = (halfway?: () => void) =>
    sender.sendSnapshot(2, Buffer.of(), 3, async function* (from) {
      yield Buffer.from(`${from}`)
      halfway?.()
      yield Buffer.from('z')
    })
  await transfer()
  await expect(transfer(() => network.isolate(2))).rejects.toThrow('unreachable')
  expect(received).toEqual(['1>2a', '1', 'z', 'finished', '1'])
})

test('fails a snapshot transfer if its receiver closes during a write that never returns', async () => {
  const { sender, receiver, received } = await connect(false)
  const transfer = sender.sendSnapshot(2, Buffer.of(), 5, async function* () {
    yield Buffer.from('hang')
  })
  await vi.waitUntil(() => received.length > 0, { timeout: 60_000 })
  await Promise.all([expect(transfer).rejects.toThrow('unreachable'), receiver.close()])
})

engineTest('partitions real members', async () => {
  const network = new MemoryNetwork()
  const open = async (id: number) => {
    const member = await openMember({
      id,
      directory: temporaryDirectory(),
      create: 'if-cluster-is-new',
      members: { 1: 'a:1', 2: 'b:1' },
      machine: { apply: (command: string) => command, save: () => [], load: () => undefined },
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

test('rejects an address until its listener has closed', async () => {
  const { sender, start } = await connect()
  await expect(start(1)).rejects.toThrow('in use')
  await sender.close()
  await start(1)
})
