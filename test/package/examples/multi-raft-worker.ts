/** Runs the node of `examples/multi-raft` under uneven load until it is killed. Arguments: DIRECTORY GROUPS SEED. */
import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { startNode } from '../../../examples/multi-raft/node.ts'
import { createRandom } from '../../../failpoints/index.ts'

/** One line of `DIRECTORY.events`. Each command starts with the `id` of its log. */
export interface WorkerEvent {
  readonly kind: 'created' | 'recovered' | 'acknowledged' | 'removing' | 'removed'
  readonly id: string
  readonly commands?: readonly string[]
}

const [directory = '', groups, seed] = process.argv.slice(2)
const random = createRandom(Number(seed), 'groups')
// A kill could lose what is still queued for a pipe.
const record = (event: WorkerEvent) => appendFileSync(`${directory}.events`, `\n${JSON.stringify(event)}`)
const node = await startNode({
  id: 1,
  ids: [1],
  directory,
  observer: { onFailure: ({ error }) => void process.stderr.write(`${error}\n`) },
  minCompactionBytes: 500,
  send: () => assert.fail('a sole member sends nothing'),
  onFailed: (_, error) => assert.fail(error),
  onWarning: (_, error) => assert.fail(error),
})
setInterval(node.tick, 10)

let count = 0
async function commit(name: string) {
  const { engine, storage, machine } = node.groups.get(name) ?? assert.fail(name)
  const { id } = storage.logStore
  while (!engine.status().isLeader) await setTimeout(10)
  const command = `${id} ${seed} ${count++}`
  await engine.propose(command)
  record({ kind: 'acknowledged', id, commands: [command] })
  return { id, commands: machine.items }
}

async function create(name: string) {
  await node.createGroup(name)
  const { storage } = node.groups.get(name) ?? assert.fail(name)
  record({ kind: 'created', id: storage.logStore.id })
}

await Promise.all(
  Array.from(node.groups.keys(), async (name) => record({ kind: 'recovered', ...(await commit(name)) })),
)
const names = Array.from({ length: Number(groups) }, (_, at) => `group-${at}`)
for (const name of names) if (!node.groups.has(name)) await create(name)
await Promise.all(
  names.map(async (name) => {
    const pauseMs = random() < 0.2 ? 0 : 1000 * random()
    for (; ; await setTimeout(pauseMs)) {
      const { id, commands } = await commit(name)
      if (random() > 0.04) continue
      record({ kind: 'removing', id })
      await node.removeGroup(name)
      record({ kind: 'removed', id })
      // A group with this many commands has had a snapshot.
      if (commands.length > 5) process.stdout.write('removed\n')
      await create(name)
    }
  }),
)
