// Replicates the key-value store on three processes. A follower is killed twice, and catches up from the leader's
// log and then from its snapshot. Then the leader is killed.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { Cluster, ids } from './cluster.ts'

const print = (line: string) => process.stdout.write(`${line}\n`)
const root = mkdtempSync(join(tmpdir(), 'holdfast-multi-paxos-'))
const cluster = new Cluster(root)
let keys = 0

/** Returns the leader. */
async function put(): Promise<number> {
  keys += 1
  return (await cluster.askLeader({ kind: 'put', key: `key ${keys}`, value: `value ${keys}` })).leader
}

async function missPuts(count: number): Promise<void> {
  const leader = await put()
  const follower = leader === 1 ? 2 : 1
  await cluster.kill(follower)
  for (let at = 0; at < count; at++) await put()
  await cluster.start(follower)
  while ((await cluster.ask(follower, { kind: 'status' })).keys < keys) await setTimeout(50)
  const source = cluster.snapshotsSent.has(follower) ? 'a snapshot' : 'the log'
  print(`node ${follower} has missed ${count} puts, and has all ${keys} keys from ${source}`)
}

await Promise.all(ids.map((id) => cluster.start(id)))
await missPuts(5)
await missPuts(100)

const killed = await put()
await cluster.kill(killed)
const { leader, value } = await cluster.askLeader({ kind: 'get', key: `key ${keys}` })
print(`node ${leader} takes over from node ${killed}, and reads "${value}"`)

await Promise.all(ids.map((id) => cluster.kill(id)))
rmSync(root, { recursive: true })
