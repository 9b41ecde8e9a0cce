/** Member process for kill tests. Serves IPC requests from its parent and records every applied command. */
import { createHash } from 'node:crypto'
import { text } from 'node:stream/consumers'
import { openMember } from 'holdfast/cluster'

const [directory, id, members, address] = process.argv.slice(2)

let values = new Map()
/** Numbers of the applied commands, in order. */
let applied = []

const member = await openMember({
  directory,
  id: Number(id),
  members: JSON.parse(members),
  address,
  machine: {
    apply({ number, key, value }) {
      values.set(key, value)
      applied.push(number)
    },
    save: () => [Buffer.from(JSON.stringify([[...values], applied]))],
    async load(data) {
      const [saved, numbers] = JSON.parse(await text(data))
      values = new Map(saved)
      applied = numbers
    },
  },
  onFailed(error) {
    process.stderr.write(`${error.message}\n`)
    process.exit(1)
  },
})

const calls = {
  write: ({ command, proposal }) => member.propose(command, { id: proposal }),
  read: ({ key }) => member.read(() => values.get(key)),
  state: () =>
    member.read(() => ({
      applied,
      values: createHash('sha256')
        .update(JSON.stringify([...values]))
        .digest('hex'),
    })),
  leader: () => member.status.leader,
  add: (added) => member.members.add(added.id, added.address),
  remove: (removed) => member.members.remove(removed.id),
}

process.on('message', async ({ call, kind, ...payload }) => {
  try {
    process.send({ call, result: await calls[kind](payload) })
  } catch ({ code, message, id: proposal }) {
    process.send({ call, error: { code, message, proposal } })
  }
})
process.on('disconnect', () => process.exit())
process.send('ready')
