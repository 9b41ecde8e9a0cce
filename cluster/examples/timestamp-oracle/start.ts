// Starts the three founding members. Usage: node start.ts
import { fork } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { founders, settingsOf } from './settings.ts'

if (
  !existsSync(new URL('dist/engines/omnipaxos.wasm', import.meta.resolve('holdfast-cluster/package.json')))
) {
  process.stderr.write('This example needs the Paxos engine. Install Rust 1.100 or later and try again.\n')
  process.exit(1)
}

for (const id of founders) {
  const { pid } = fork(join(import.meta.dirname, 'member.ts'), [`${id}`])
  process.stdout.write(
    `Member ${id} (process ${pid}): http://127.0.0.1:${settingsOf(id).httpPort}/timestamp\n`,
  )
}
