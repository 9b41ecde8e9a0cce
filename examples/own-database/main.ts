// A Raft node whose state is a SQLite database. The node is alone, so an entry is committed once it is saved.
// Usage: npm run example own-database
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { RaftStorage } from 'holdfast/raft'
import { Applier } from 'holdfast/state-machine'
import { bank, listBalances } from './bank.ts'
import { type Call, SqliteMachine } from './sqlite-machine.ts'

const home = mkdtempSync(join(tmpdir(), 'holdfast-sqlite-'))
const print = (line: string) => process.stdout.write(`${line}\n`)

async function start() {
  // In production, omit `create`, and run `npx --no-install holdfast init` once.
  const storage = RaftStorage.open(join(home, 'node'), { create: true })
  const machine = new SqliteMachine(join(storage.stateDirectory, 'bank.db'), bank)
  const { applier } = await Applier.open(storage, machine)
  print(
    `The database resumes after entry ${applier.applied.index}: ${listBalances(machine.database) || 'empty'}`,
  )
  await applier.apply(storage.log.lastLogId)

  async function execute(command: Call) {
    const { data } = applier.encode(command)
    const entry = { index: storage.log.lastIndex + 1, term: 1, kind: 'command', data } as const
    await storage.save({ hardState: { currentTerm: 1, votedFor: 1 }, entries: [entry] })
    const [applied] = await applier.apply(entry)
    return applied?.result
  }
  return { storage, machine, applier, execute }
}

const transfer = (amount: number) => ({ procedure: 'transfer', args: { from: 'ada', to: 'grace', amount } })

let node = await start()
for (const name of ['ada', 'grace'])
  await node.execute({ procedure: 'openAccount', args: { name, balance: 100 } })
await node.applier.compact()
await node.execute(transfer(30))
print(`An overdraft is rolled back: ${(await node.execute(transfer(500)))?.error}`)
await node.applier.close()

node = await start()
await node.applier.close()

// The snapshot and the log rebuild a lost database.
rmSync(node.storage.stateDirectory, { recursive: true })
node = await start()
print(`The log has brought it up to date: ${listBalances(node.machine.database)}`)
await node.applier.close()
rmSync(home, { recursive: true })
