import { expect, test, vi } from 'vitest'
import type { Transport } from '../../src/simulation/network/index.ts'
import { MemoryNetwork } from '../../src/simulation/network/index.ts'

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
    transport.setPeers(
      new Map(
        ids.filter((peer) => peer !== id).map((peer) => [peer, { address: `host:${peer}`, isMember: true }]),
      ),
    )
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

test('rejects an address until its listener has closed', async () => {
  const { sender, start } = await connect()
  await expect(start(1)).rejects.toThrow('in use')
  await sender.close()
  await start(1)
})
