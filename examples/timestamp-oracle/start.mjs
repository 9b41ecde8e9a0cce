// Starts the three founding members. Usage: node start.mjs
import { fork } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { PaxosStorage } from 'holdfast/paxos'
import { founders, settingsOf } from './settings.mjs'

if (!existsSync(new URL('dist/engines/omnipaxos.wasm', import.meta.resolve('holdfast/package.json')))) {
  process.stderr.write('This example needs the Paxos engine. Install Rust 1.85 or later and try again.\n')
  process.exit(1)
}

// Create stores only on the first start, because a member that lost its disk must not return with an empty
// one.
if (!founders.some((id) => existsSync(settingsOf(id).directory)))
  for (const id of founders) PaxosStorage.open(settingsOf(id).directory, { create: true }).close()

for (const id of founders) {
  const { pid } = fork(join(import.meta.dirname, 'member.mjs'), [`${id}`])
  process.stdout.write(
    `Member ${id} (process ${pid}): http://127.0.0.1:${settingsOf(id).httpPort}/timestamp\n`,
  )
}
