// A client loses its lock during a pause, and its late write is fenced off. The three members share a process
// here only for brevity. Usage: node main.mjs
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { openMember } from 'holdfast/cluster'
import { RaftStorage } from 'holdfast/raft'
import { LockMachine } from './lock-machine.mjs'

const port = Number(process.env.PORT ?? 8080)
const members = Object.fromEntries([1, 2, 3].map((id) => [id, `127.0.0.1:${port + id}`]))
const home = mkdtempSync(join(tmpdir(), 'holdfast-lock-'))
const print = (line) => process.stdout.write(`${line}\n`)

function start(id) {
  const directory = join(home, `node-${id}`)
  // In production, run `npx holdfast init` once per member instead.
  RaftStorage.open(directory, { create: true }).close()
  return openMember({ directory, id, members, machine: new LockMachine(), timeoutMs: 60_000 })
}

let highestToken = 0

/** Stands in for an external service, which must check the token atomically with the write. */
function writeReport(client, token) {
  highestToken = Math.max(highestToken, token)
  print(`${client} writes with token ${token}: ${token === highestToken ? 'accepted' : 'rejected'}`)
}

const name = 'report'
const acquire = (member) => member.propose({ kind: 'acquire', name, ttlMs: 600_000 })
const [first, second, third] = await Promise.all([1, 2, 3].map(start))

const adaToken = await acquire(first)
writeReport('Ada', adaToken)
let graceToken = await acquire(second)
print(`Grace finds the lock ${graceToken === undefined ? 'held' : 'free'}`)

await first.propose({ kind: 'renew', name, token: adaToken, ttlMs: 500 })
await first.close()
print('Ada pauses with 500 ms left on her lease, and her member stops')
while (graceToken === undefined) {
  await setTimeout(100)
  graceToken = await acquire(second)
}
writeReport('Grace', graceToken)
writeReport('Ada', adaToken)

for (const [client, token] of Object.entries({ Ada: adaToken, Grace: graceToken })) {
  const released = await third.propose({ kind: 'release', name, token })
  print(`${client} releases the lock: ${released === undefined ? 'rejected' : 'accepted'}`)
}

await Promise.all([second.close(), third.close()])
rmSync(home, { recursive: true })
