// Runs three nodes with three groups on real files. One group is removed, and created again under the same name.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate, setTimeout } from 'node:timers/promises'
import { SharedJournal } from 'holdfast'
import { createMetrics } from 'holdfast/metrics'
import { Registry } from 'prom-client'
import { NotLeaderError } from '../embed/node.ts'
import { startNode } from './node.ts'

const print = (line: string) => process.stdout.write(`${line}\n`)
const root = mkdtempSync(join(tmpdir(), 'holdfast-multi-raft-'))
const registry = new Registry()
const observer = createMetrics({ registry, perLog: false })
const ids = [1, 2, 3]
const names = ['orders', 'stock', 'users']
const nodes = new Map<number, Awaited<ReturnType<typeof startNode>>>()

async function start(id: number) {
  const node = await startNode({
    id,
    ids,
    directory: join(root, `${id}`),
    observer,
    minCompactionBytes: 2000, // So that a short run compacts.
    send: (to, group, message) =>
      setImmediate().then(() => nodes.get(to)?.receive(group, structuredClone(message))),
    onFailed(group, cause) {
      throw new Error(`Group ${group} has stopped on node ${id}`, { cause })
    },
    onWarning: (group, { message }) => print(`${group} on node ${id}: ${message}`),
  })
  nodes.set(id, node)
}

async function leaderOf(name: string) {
  for (; ; await setTimeout(10))
    for (const { groups } of nodes.values()) {
      const group = groups.get(name)
      if (group?.engine.status().isLeader) return group
    }
}

async function commit(name: string, command: string): Promise<void> {
  await (await leaderOf(name)).engine.propose(command).catch((error) => {
    if (error instanceof NotLeaderError) return commit(name, command)
    throw error
  })
}

/** A command that was retried may have been applied twice. */
async function read(name: string): Promise<Set<string>> {
  const { engine, machine } = await leaderOf(name)
  return await engine.readBarrier().then(
    () => new Set(machine.items),
    () => read(name),
  )
}

async function createAndFill(name: string, commands: number) {
  for (const node of nodes.values()) await node.createGroup(name)
  for (let number = 1; number <= commands; number++) await commit(name, `command ${number}`)
}

for (const id of ids) {
  SharedJournal.open(join(root, `${id}`), { create: true }).close() // What `holdfast init --shared` does.
  await start(id)
}
const ticker = setInterval(() => {
  for (const node of nodes.values()) node.tick()
}, 100)

await Promise.all(names.map((name) => createAndFill(name, 50)))
print('each group has committed 50 commands')

for (const node of nodes.values()) await node.removeGroup('orders')
// The messages of the old group must not reach the new one. On a real network, tag each with the group's epoch.
await setImmediate()
await createAndFill('orders', 3)
print('orders was removed and created again')

for (const node of nodes.values()) await node.close()
for (const id of ids) await start(id)
for (const name of names) {
  const { size } = await read(name)
  const hasSnapshot = [...nodes.values()].some(({ groups }) => groups.get(name)?.storage.snapshots.list()[0])
  print(`after a restart, ${name} has ${size} commands and ${hasSnapshot ? 'a' : 'no'} snapshot`)
}
for (const line of (await registry.metrics()).split('\n'))
  if (line.startsWith('holdfast_failed{')) print(line)

clearInterval(ticker)
for (const node of nodes.values()) await node.close()
rmSync(root, { recursive: true })
