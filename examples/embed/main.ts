// Runs three nodes on real files. One of them fails a write, reopens its store, and catches up from a snapshot.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { FailpointRegistry } from 'holdfast/failpoints'
import { RaftStorage } from 'holdfast/raft'
import type { Message } from './engine.ts'
import { codec, type EntryData, NotLeaderError, startNode } from './node.ts'

interface Host {
  readonly id: number
  readonly failpoints: FailpointRegistry
  storage?: RaftStorage<EntryData>
  node?: Awaited<ReturnType<typeof startNode>> | undefined
}

const print = (line: string) => process.stdout.write(`${line}\n`)
const root = mkdtempSync(join(tmpdir(), 'holdfast-embed-'))
const ids = [1, 2, 3]
const hosts = new Map<number, Host>(ids.map((id) => [id, { id, failpoints: new FailpointRegistry() }]))
const send = (to: number, message: Message) =>
  setImmediate(() => hosts.get(to)?.node?.receive(structuredClone(message)))

async function start(host: Host) {
  const { id, failpoints } = host
  const storage = RaftStorage.open(join(root, `${id}`), { codec, failpoints })
  const onFailed = (error: Error) => {
    print(`node ${id} stops: ${error.message}`)
    stop(host)
  }
  host.storage = storage
  host.node = await startNode({ id, ids, storage, send, onFailed, snapshotAfterEntries: 20 })
}

function stop(host: Host) {
  host.node?.close()
  host.node = undefined
  host.storage?.close()
}

async function until<T>(find: () => T | undefined): Promise<T> {
  for (;;) {
    const found = find()
    if (found) return found
    await setTimeout(10)
  }
}

const findLeader = () => [...hosts.values()].find(({ node }) => node?.status().isLeader)

async function commit(command: string): Promise<void> {
  const node = await until(() => findLeader()?.node)
  await node.propose(command).catch((error) => {
    if (error instanceof NotLeaderError) return commit(command)
    throw error
  })
}

for (const host of hosts.values()) {
  RaftStorage.open(join(root, `${host.id}`), { create: true }).close() // What `holdfast init` does.
  await start(host)
}
const ticker = setInterval(() => {
  for (const { node } of hosts.values()) void node?.tick()
}, 100)

await commit('first')
const follower = await until(() => [...hosts.values()].find((host) => host !== findLeader()))
follower.failpoints.arm('log.journal.flush', '1*return(EIO)')
for (let number = 2; number <= 50; number++) await commit(`command ${number}`)

await until(() => follower.node === undefined)
await start(follower)
print(`node ${follower.id} reopens with a log through index ${follower.storage?.log.lastIndex}`)
await until(() => follower.node?.status().applied.includes('command 50'))
const snapshot = follower.storage?.snapshots.list()[0]
print(`node ${follower.id} has all 50 commands, after a snapshot at index ${snapshot?.index}`)

clearInterval(ticker)
hosts.forEach(stop)
rmSync(root, { recursive: true })
