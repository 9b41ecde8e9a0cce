/** Entries are shared between the log and the messages to peers, so neither a caller nor a machine may see them. */

import { bytesCodec } from 'holdfast'
import { expect } from 'vitest'
import { forEachProtocol } from './engines/engine-test.ts'
import type { Put } from './puts.ts'
import { TestCluster } from './test-cluster.ts'

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString().trim()

forEachProtocol((protocol, test) => {
  test.for([
    { codec: undefined, bytes: 20 },
    { codec: undefined, bytes: 70_000 },
    { codec: bytesCodec, bytes: 20 },
    { codec: bytesCodec, bytes: 70_000 },
  ])(
    'a caller and a machine may overwrite commands of $bytes bytes ($codec.name)',
    async ({ codec, bytes }) => {
      const cluster = new TestCluster(protocol, [1, 2, 3])
      const applied = new Map<number, string[]>()
      for (const id of [1, 2, 3]) {
        const texts: string[] = []
        applied.set(id, texts)
        const apply = (command: Uint8Array): number => {
          texts.push(textOf(command))
          command.fill(0)
          return 0
        }
        const machine = { codec, apply, save: () => [new Uint8Array()], load: () => undefined }
        await cluster.add(id, { machine: machine as never, snapshotAfterBytes: 2 ** 30 })
      }
      const [leader, follower, slow] = await cluster.ready()
      // The messages to one follower wait in the transport until the others have applied them.
      const release = leader.holdMessages(slow.id)
      const buffer = Buffer.alloc(bytes)
      const expected = ['first', 'second', 'third']
      for (const [at, text] of expected.entries()) {
        const proposal = (at === 1 ? follower : leader).member.propose(
          buffer.fill(text.padEnd(bytes)) as unknown as Put,
        )
        buffer.fill(0)
        await cluster.withoutTicks(proposal)
      }
      release()
      await cluster.while(() => [...applied.values()].some(({ length }) => length < expected.length))
      expect([...applied.values()]).toEqual([expected, expected, expected])
      for (const { store } of [leader, follower, slow]) {
        const logged = Buffer.concat(Array.from(store.logStore.entries(), ({ value }) => value))
        for (const text of expected) expect(logged.includes(text.padEnd(bytes))).toBe(true)
      }
    },
  )
})
