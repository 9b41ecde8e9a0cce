// Runs the key-value store on three nodes with real files. One of them fails a write, reopens its store, and
// catches up from a snapshot.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { FailpointRegistry } from 'holdfast/failpoints'
import { type ApplyResult, type Command, FileStateMachine } from 'holdfast/kv'
import { RaftStorage } from 'holdfast/raft'
import type { Message } from './engine.ts'
import { NotLeaderError, type RaftNode, startNode } from './node.ts'

interface Member {
  readonly id: number
  readonly failpoints: FailpointRegistry
  readonly storage: RaftStorage
  readonly machine: FileStateMachine
  readonly node: RaftNode<Command, ApplyResult>
}

const print = (line: string) => process.stdout.write(`${line}\n`)
const root = mkdtempSync(join(tmpdir(), 'holdfast-embed-'))
const ids = [1, 2, 3]
const running = new Map<number, Member>()
const send = (to: number, message: Message) =>
  setImmediate(() => running.get(to)?.node.receive(structuredClone(message)))

async function start(id: number): Promise<Member> {
  const failpoints = new FailpointRegistry()
  const storage = RaftStorage.open(join(root, `${id}`), { failpoints })
  const machine = new FileStateMachine(storage)
  const onWarning = ({ message }: Error) => print(`node ${id} goes on: ${message}`)
  const onFailed = ({ message }: Error) => {
    print(`node ${id} stops: ${message}`)
    running.delete(id)
  }
  const node = await startNode({
    id,
    ids,
    storage,
    machine,
    send,
    onFailed,
    onWarning,
    minCompactionBytes: 2000, // So that a short run compacts.
  })
  const member = { id, failpoints, storage, machine, node }
  running.set(id, member)
  return member
}

async function until<T>(find: () => T | undefined): Promise<T> {
  for (;;) {
    const found = find()
    if (found) return found
    await setTimeout(10)
  }
}

const findLeader = () => [...running.values()].find(({ node }) => node.status().isLeader)

async function commit(command: Command): Promise<ApplyResult> {
  const { node } = await until(findLeader)
  return await node.propose(command).catch((error) => {
    if (error instanceof NotLeaderError) return commit(command)
    throw error
  })
}

const put = (key: string, value: string, ttlMs?: number) =>
  commit({ kind: 'put', key: Buffer.from(key), value: Buffer.from(value), ttlMs })

function tick({ node, machine }: Member) {
  void node.tick()
  // A key expires only when a command is applied. If this proposal fails, the next tick makes another.
  if (node.status().isLeader && (machine.nextDeadline() ?? Number.POSITIVE_INFINITY) <= node.now())
    node.propose({ kind: 'noop' }).catch(() => undefined)
}

for (const id of ids) {
  RaftStorage.open(join(root, `${id}`), { create: true }).close() // What `holdfast init` does.
  await start(id)
}
const ticker = setInterval(() => running.forEach(tick), 100)

await commit({ kind: 'quota', quotaBytes: 100_000_000 })
const failing = await until(() => [...running.values()].find((member) => member !== findLeader()))
failing.failpoints.arm('log.journal.flush', '1*return(EIO)')
for (let number = 1; number <= 50; number++) await put(`key ${number}`, `value ${number}`)

await until(() => !running.has(failing.id))
await failing.node.close().catch(() => undefined) // Its state machine may have lost a write too, which its log still has.
const { id, storage, machine } = await start(failing.id)
print(`node ${id} reopens with a log through index ${storage.log.lastIndex}`)
await until(() => machine.get(Buffer.from('key 50')))
print(
  `node ${id} has all ${machine.size().keys} keys, after a snapshot at index ${storage.snapshots.list()[0]?.index}`,
)

await put('lease', 'held', 1000)
await until(() => machine.get(Buffer.from('lease')))
await until(() => machine.get(Buffer.from('lease')) === undefined)
print(`node ${id} has seen a lease expire`)

clearInterval(ticker)
for (const { node } of running.values()) await node.close()
rmSync(root, { recursive: true })
