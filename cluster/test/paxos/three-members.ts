/** A {@link TestCluster} that runs Paxos, and access to the parts that Raft does not have. */

import type { PaxosStorage } from 'holdfast/paxos'
import { type Control, decodeControl } from '../../src/paxos/control.ts'
import type { PaxosStore } from '../../src/paxos/store.ts'
import { TestCluster } from '../test-cluster.ts'
import type { NodeSettings, TestNode } from '../test-node.ts'

/** Starts three members, all of which have applied one put. */
export async function startThree(settings: NodeSettings = {}) {
  const cluster = new TestCluster('paxos', [1, 2, 3], settings)
  for (const id of [1, 2, 3]) await cluster.add(id)
  await cluster.write(1)
  const nodes = await cluster.ready()
  await cluster.while(() => nodes.some(({ machine }) => machine.count === 0))
  const [leader, follower, other] = nodes
  return { cluster, leader, follower, other }
}

export function storageOf({ store }: TestNode): PaxosStorage<Uint8Array> {
  return (store as PaxosStore).storage
}

/** Until `node` crashes, sends only those of its control messages that satisfy `isSent`. */
export function filterControl(node: TestNode, isSent: (message: Control) => boolean): void {
  node.intercept(({ kind, body }) => {
    const message = kind === 'control' ? decodeControl(body) : undefined
    return message === undefined || isSent(message) ? body : undefined
  })
}

/** Writes `count` entries of about 1 kB each. */
export async function fill(cluster: TestCluster, { id }: TestNode, count: number): Promise<void> {
  for (let written = 0; written < count; written++) await cluster.write(id, 'x'.repeat(1000))
}
