/** The life of a cluster on TCP, for `test/support/detach-pool.ts`. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type KeyValue, openKeyValue, tcpTransport } from 'holdfast-cluster'

const ids = [1, 2, 3]
const textOf = (index: number): string => `value ${index}`.padEnd(index % 2 === 0 ? 20 : 1000)

export async function run(directory: string, protocol: 'raft' | 'paxos', port: string): Promise<void> {
  const members = Object.fromEntries(ids.map((id) => [id, `127.0.0.1:${Number(port) + id - 1}`]))
  const events = new Set<string>()
  const open = (id: number): Promise<KeyValue> =>
    openKeyValue({
      directory: join(directory, `member-${id}`),
      create: 'if-cluster-is-new',
      id,
      members,
      transport: tcpTransport({ insecure: true }),
      protocol,
      backend: id === 1 ? 'lmdb' : 'file',
      snapshotAfterBytes: 4096,
      maxRetainedLogBytes: 1,
      onEvent: ({ kind }) => void events.add(kind),
    })
  let count = 0
  async function write(nodes: readonly KeyValue[], rounds: number): Promise<void> {
    for (let left = rounds; left > 0; left--) {
      const put = (node: KeyValue, index: number) => node.put(`key ${index}`, Buffer.from(textOf(index)))
      await Promise.all(nodes.map((node) => put(node, count++)))
    }
  }
  async function check(nodes: readonly KeyValue[]): Promise<void> {
    for (const node of nodes) {
      const rows = await Promise.all(Array.from({ length: count }, (_, index) => node.get(`key ${index}`)))
      for (const [index, row] of rows.entries()) {
        assert.equal(row?.value.toString(), textOf(index))
        assert.equal(row.key.buffer.byteLength, row.key.length, 'the caller could detach what a store keeps')
      }
    }
  }

  let nodes = await Promise.all(ids.map(open))
  await write(nodes, 5)
  // The others purge their logs meanwhile, so this member returns through a snapshot.
  await nodes.pop()?.close()
  for (let round = 0; round < 4; round++) {
    await write(nodes, 10)
    for (const { member } of nodes) await member.snapshot()
  }
  nodes.push(await open(3))
  await check(nodes)
  assert(events.has('snapshot-installed'), 'a snapshot was transferred')
  await Promise.all(nodes.map((node) => node.close()))

  nodes = await Promise.all(ids.map(open))
  await write(nodes, 2)
  await check(nodes)
  await Promise.all(nodes.map((node) => node.close()))
}
