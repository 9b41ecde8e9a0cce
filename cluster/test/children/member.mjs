/** Member process for kill tests. Serves IPC requests from its parent and records every applied command. */
import { createHash } from 'node:crypto'
import { text } from 'node:stream/consumers'
import { openMember, tcpTransport } from 'holdfast-cluster'

const { STATE_DIRECTORY: directory, MEMBER_ID: id, FOUNDERS: members, ADDRESS: address } = process.env

let values = new Map()
/** Numbers of the applied commands, in order. */
let applied = []

const member = await openMember({
  protocol: process.env.PROTOCOL,
  directory,
  id: Number(id),
  members: JSON.parse(members),
  transport: tcpTransport({ insecure: true }),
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
  write: ({ command }) => member.propose(command, { idempotencyKey: `${command.number}` }),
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
  } catch ({ code, message }) {
    process.send({ call, error: { code, message } })
  }
})
process.on('disconnect', () => process.exit())
process.send('ready')
