/**
 * Mutates the messages of a live cluster. An engine must refuse a mutation or cope with it, and never trap.
 *
 * A mutation that is accepted is a well-formed lie, which neither protocol tolerates. From then on the nodes may
 * disagree and refuse honest messages, but they still must not trap.
 */
import * as fc from 'fast-check'
import { expect } from 'vitest'
import { SeededRandom } from '../../../failpoints/index.ts'
import { assertReaching, propertyParameters } from '../../../test/support/property-parameters.ts'
import { forEachProtocol } from './engine-test.ts'
import {
  type EngineNode,
  type PaxosNode,
  type RaftNode,
  type SentMessage,
  startPaxosNodes,
  startRaftNodes,
} from './nodes.ts'

function mutate(message: Buffer, random: SeededRandom): Buffer {
  const bytes = Buffer.from(message)
  const at = random.integer(0, bytes.length - 1)
  switch (random.weighted({ nudge: 8, replace: 4, flip: 2, widen: 2, fill: 1, truncate: 1, extend: 1 })) {
    case 'nudge':
      return bytes.fill(((bytes[at] as number) + random.pick([-2, -1, 1, 2])) & 0xff, at, at + 1)
    case 'replace':
      return bytes.fill(random.integer(0, 24), at, at + 1)
    case 'flip':
      return bytes.fill((bytes[at] as number) ^ (1 << random.integer(0, 7)), at, at + 1)
    case 'widen': {
      // This turns a varint into a huge one, and corrects the length that precedes a Paxos message.
      const added = Buffer.alloc(random.pick([3, 4, 8, 9]), 0xff)
      bytes[3] = ((bytes[3] as number) + added.length) & 0xff
      return Buffer.concat([bytes.subarray(0, at), added, bytes.subarray(at)])
    }
    case 'fill':
      return bytes.fill(random.pick([0, 0xff]), at, Math.min(at + 8, bytes.length))
    case 'truncate':
      return bytes.subarray(0, at)
    default:
      return Buffer.concat([bytes, bytes.subarray(at)])
  }
}

forEachProtocol((protocol, test) => {
  /** Reads make Raft send its remaining types of message, and so does a stop sign for Paxos. */
  function doRareWork(node: EngineNode, step: number): void {
    if (protocol === 'raft') (node as RaftNode).engine.readIndex(step + 1)
    else if ((node as PaxosNode).engine.leader() === node.id && step > 80)
      (node as PaxosNode).engine.reconfigure({
        nextConfig: { configurationId: 2, nodes: [1] },
        metadata: Buffer.of(1),
      })
  }

  test('refuses or survives a mutated message, in any state', async () => {
    const counts = { refused: 0, accepted: 0, applied: 0 }
    const property = fc.property(fc.nat(), async (seed) => {
      const random = new SeededRandom(seed)
      const nodes: EngineNode[] = await (protocol === 'raft' ? startRaftNodes : startPaxosNodes)(1, 2, 3)
      const nodeOf = (id: number) => nodes[id - 1] as EngineNode
      const wire: SentMessage[] = []
      const honestSteps = random.integer(0, 120)
      let isHonest = true
      nodeOf(1).engine.campaign()
      for (let step = 0; step < 300; step++) {
        const node = nodeOf(random.integer(1, 3))
        const action = random.weighted({ deliver: 30, propose: 8, tick: 3, rare: 2, campaign: 1 })
        if (action === 'propose') for (const each of nodes) each.propose(Buffer.from(`${step}`))
        if (action === 'tick' || action === 'campaign') node.engine[action]()
        if (action === 'rare') doRareWork(node, step)
        // Each link is FIFO, but one may fall behind the others.
        for (let count = 0; action === 'deliver' && count < 3; count++) {
          const from = random.integer(1, 3)
          const position = wire.findIndex((message) => message.from === from && message.to === node.id)
          const data = position < 0 ? undefined : wire.splice(position, 1)[0]?.data
          if (data === undefined) continue
          const isMutated = step >= honestSteps && random.chance(0.4)
          const isAccepted = isMutated && node.receive(from, mutate(data, random))
          if (isMutated) counts[isAccepted ? 'accepted' : 'refused'] += 1
          isHonest &&= !isAccepted
          if (!isAccepted)
            expect(node.receive(from, data) || !isHonest, 'an honest message is accepted').toBe(true)
        }
        wire.push(...nodes.flatMap((each) => each.work()))
        if (!isHonest) continue
        const [shortest = [], ...others] = nodes
          .map(({ applied }) => applied)
          .sort((a, b) => a.length - b.length)
        for (const applied of others) expect(applied.slice(0, shortest.length)).toEqual(shortest)
        counts.applied = Math.max(counts.applied, shortest.length)
      }
    })
    const changesDecidedStopSign = 2_139_095_040
    const repeatsDecidedStopSign = 674_332_554
    await assertReaching(
      property,
      propertyParameters(8, [[changesDecidedStopSign], [repeatsDecidedStopSign]]),
      () => Object.entries(counts).flatMap(([name, count]) => (count === 0 ? [name] : [])),
    )
  })
})
