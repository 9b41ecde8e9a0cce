/** The application behind the start script of cluster/docs/deployment.md: registers that the parent reaches over IPC. */
import { json } from 'node:stream/consumers'
import { failpoints } from 'holdfast/failpoints'

let values = new Map()

export const machine = {
  apply: ({ key, value }) => void values.set(key, value),
  save: () => [Buffer.from(JSON.stringify([...values]))],
  async load(data) {
    values = new Map(await json(data))
  },
}

export function serve(member) {
  const calls = {
    write: ({ key, value }) => member.propose({ key, value }),
    read: ({ key }) => member.read(() => values.get(key)),
    arm: ({ site, actions }) => void failpoints.arm(site, actions),
    ping: () => undefined,
  }
  process.on('message', async ({ call, kind, ...payload }) => {
    try {
      process.send({ call, result: await calls[kind](payload) })
    } catch ({ code, message }) {
      process.send({ call, error: { code, message } })
    }
  })
  process.on('disconnect', () => process.exit())
}
