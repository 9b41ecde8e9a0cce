/**
 * Measures two targets on three member processes: the pause in writes when the leader stops as planned (under
 * 100 ms), and each member's peak memory under 1 MiB commands (under 400 MiB). Exits with 1 if one is missed.
 *
 * Usage: node scripts/bench/member-targets.mjs [--stops 20] [--mebibytes 5120] [--clients 4] [--port 17100]
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { parseArgs } from 'node:util'

const defaults = { stops: '20', mebibytes: '5120', clients: '4', port: '17100' }
const { values } = parseArgs({
  options: Object.fromEntries(
    Object.entries(defaults).map(([name, value]) => [name, { type: 'string', default: value }]),
  ),
})
const ids = [1, 2, 3]
const members = Object.fromEntries(ids.map((id) => [id, `127.0.0.1:${Number(values.port) + id}`]))
const home = mkdtempSync(join(tmpdir(), 'holdfast-targets-'))
const children = new Map()

function start(id) {
  const options = { id, members, directory: join(home, `${id}`) }
  const child = fork(join(import.meta.dirname, 'target-member.mjs'), [JSON.stringify(options)])
  child.on('exit', (code) => code === 0 || process.exit(1))
  children.set(id, child)
}

async function ask(id, ...request) {
  children.get(id).send(request)
  const [{ result }] = await once(children.get(id), 'message')
  return result
}

async function stop(id) {
  children.get(id).send(['close'])
  await once(children.get(id), 'exit')
}

/** Returns the slowest write of a client on each follower while the leader stops, in milliseconds. */
async function measurePause() {
  const [leader] = await Promise.all(ids.map((id) => ask(id, 'leader')))
  const followers = ids.filter((id) => id !== leader)
  for (const id of followers) await ask(id, 'startWriting')
  await setTimeout(100)
  await stop(leader)
  const slowest = await Promise.all(followers.map((id) => ask(id, 'stopWriting')))
  start(leader)
  return Math.round(Math.max(...slowest))
}

process.on('exit', () => {
  for (const child of children.values()) child.kill('SIGKILL')
  rmSync(home, { recursive: true, force: true, maxRetries: 3 })
})
for (const id of ids) start(id)
const pauses = []
while (pauses.length < Number(values.stops)) pauses.push(await measurePause())
process.stdout.write(
  `slowest write per planned leader stop, in ms: ${pauses.sort((a, b) => a - b).join(' ')}\n`,
)
const [leader] = await Promise.all(ids.map((id) => ask(id, 'leader')))
await ask(leader, 'fill', Number(values.mebibytes), Number(values.clients))
const peaks = await Promise.all(ids.map((id) => ask(id, 'peakMebibytes')))
process.stdout.write(
  `peak RSS after ${values.mebibytes} MiB through member ${leader}, in MiB: ${peaks.join(' ')}\n`,
)
await Promise.all(ids.map(stop))
process.exitCode = Math.max(...pauses) < 100 && Math.max(...peaks) < 400 ? 0 : 1
