// A bank in a replicated SQLite database. The three members share a process here only for brevity.
// Usage: npm run example sqlite, in a clone
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { RaftStorage } from 'holdfast/raft'
import { openMember, tcpTransport } from 'holdfast-cluster'
import { bank, listBalances } from '../../../examples/own-database/bank.ts'
import { SqliteMachine } from '../../../examples/own-database/sqlite-machine.ts'

const port = Number(process.env['PORT'] ?? 8080)
const members = Object.fromEntries([1, 2, 3].map((id) => [id, `127.0.0.1:${port + id}`]))
const home = mkdtempSync(join(tmpdir(), 'holdfast-sqlite-'))
const print = (line: string) => process.stdout.write(`${line}\n`)

async function start(id: number) {
  const machine = new SqliteMachine(join(home, `bank-${id}.db`), bank)
  let commandCount = 0
  const member = await openMember({
    directory: join(home, `node-${id}`),
    id,
    members,
    // For a demonstration only: any local user can join. In production, pass `tls`.
    transport: tcpTransport({ insecure: true }),
    machine,
    timeoutMs: 60_000,
    observer: { onOperation: (event) => (commandCount += event.kind === 'apply' ? event.commands : 0) },
  })
  const report = async (title: string) => {
    const balances = await member.read(() => listBalances(machine.database))
    print(`${title}: ${balances}. Commands applied since its start: ${commandCount}`)
  }
  return { member, report }
}

// In production, run `npx --no-install holdfast init` once per member instead.
for (const id of [1, 2, 3]) RaftStorage.open(join(home, `node-${id}`), { create: true }).close()
let [first, second, third] = await Promise.all([start(1), start(2), start(3)])
const transfer = ({ member }: typeof first, amount: unknown, idempotencyKey: string) =>
  member.propose({ procedure: 'transfer', args: { from: 'ada', to: 'grace', amount } }, { idempotencyKey })

for (const name of ['ada', 'grace'])
  await first.member.propose({ procedure: 'openAccount', args: { name, balance: 100 } })
print(`Paid invoice 1 with transfer ${(await transfer(first, 30, 'invoice 1')).value}`)
print(`A retry on member 2 returns transfer ${(await transfer(second, 30, 'invoice 1')).value}`)
print(`An overdraft is rolled back: ${(await transfer(second, 500, 'invoice 2')).error}`)
print(`So is a malformed amount: ${(await transfer(second, true, 'typo')).error}`)
await third.report('Member 3')

await third.member.close()
await transfer(first, 5, 'invoice 3')
third = await start(3)
await third.report('Member 3 after a restart')

// The member rebuilds a lost database from its own snapshot.
await third.member.snapshot()
await third.member.close()
rmSync(join(home, 'bank-3.db'))
third = await start(3)
await third.report('Member 3 after losing its database')

await Promise.all([first, second, third].map(({ member }) => member.close()))
rmSync(home, { recursive: true })
