// A member process started by cluster.mjs. The leader also runs the clients.
import { json } from 'node:stream/consumers'
import { openMember } from '../../dist/src/cluster/index.js'
import { quantileOf } from './statistics.mjs'

const [id, directory, members] = process.argv.slice(2)
const values = new Map()
const member = await openMember({
  directory,
  id: Number(id),
  members: JSON.parse(members),
  machine: {
    apply({ key, value }) {
      values.set(key, value)
    },
    save: () => [Buffer.from(JSON.stringify([...values]))],
    async load(data) {
      values.clear()
      for (const [key, value] of await json(data)) values.set(key, value)
    },
  },
})

/** Measures closed-loop clients: each waits for its put before sending the next. */
async function measure({ clients, seconds, valueBytes }) {
  const times = []
  let number = 0
  const startedAt = performance.now()
  const end = startedAt + seconds * 1000
  const callUntilEnd = async () => {
    for (let calledAt = performance.now(); calledAt < end; calledAt = performance.now()) {
      await member.propose({ key: `key-${number++ % 100_000}`, value: String(number).padEnd(valueBytes) })
      times.push(performance.now() - calledAt)
    }
  }
  await Promise.all(Array.from({ length: clients }, callUntilEnd))
  const perSecond = (times.length / (performance.now() - startedAt)) * 1000
  return { perSecond, p50: quantileOf(times, 0.5), p99: quantileOf(times, 0.99) }
}

process.on('message', async (request) => {
  if (request === 'role') process.send(member.status.role)
  else process.send(await measure(request))
})
process.on('disconnect', () => process.exit())
process.send('open')
