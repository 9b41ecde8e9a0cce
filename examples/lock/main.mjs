// A client that outlasts its member loses its lock, and its late write is fenced off. The three members
// share a process here only for brevity. Usage: node main.mjs
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { LockLostError, openKeyValue } from 'holdfast/cluster'

const port = Number(process.env.PORT ?? 8080)
const members = Object.fromEntries([1, 2, 3].map((id) => [id, `127.0.0.1:${port + id}`]))
const home = mkdtempSync(join(tmpdir(), 'holdfast-lock-'))
const print = (line) => process.stdout.write(`${line}\n`)

const open = (id) =>
  openKeyValue({ directory: join(home, `node-${id}`), id, members, create: 'if-cluster-is-new' })
const [ada, grace, third] = await Promise.all([1, 2, 3].map(open))

let highestToken = 0

/** Stands in for an external service, which must check the token atomically with the write. */
function writeReport(client, token) {
  highestToken = Math.max(highestToken, token)
  print(`${client} writes with token ${token}: ${token === highestToken ? 'accepted' : 'rejected'}`)
}

async function adasWork({ fencingToken, signal }) {
  writeReport('Ada', fencingToken)
  const gracesTurn = grace.withLock('report', (lock) => writeReport('Grace', lock.fencingToken))
  // The member waits for this work until its timeout, and then stops without releasing the lock.
  await ada.close()
  print(`Ada's member stops, and her signal is ${signal.aborted ? 'aborted' : 'not aborted'}`)
  // Ada ignores the signal, as a paused process would, until her lock has expired and Grace has used it.
  await gracesTurn
  writeReport('Ada', fencingToken)
}

try {
  await ada.withLock('report', adasWork, { ttlMs: 5000 })
} catch (error) {
  if (!(error instanceof LockLostError)) throw error
  print('Ada learns that she lost the lock')
}

await Promise.all([grace.close(), third.close()])
rmSync(home, { recursive: true })
