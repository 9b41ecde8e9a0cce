/**
 * Lets all groups of a node of `examples/multi-raft` take a snapshot together, and then restarts the node. Prints how
 * many groups have their commands again. Arguments: DIRECTORY GROUPS.
 */
import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { startNode } from '../../../examples/multi-raft/node.ts'

const [directory = '', groupCount] = process.argv.slice(2)
const start = () =>
  startNode({
    id: 1,
    ids: [1],
    directory,
    observer: { onFailure: ({ error }) => void process.stderr.write(`${error}\n`) },
    minCompactionBytes: 100,
    send: () => assert.fail('a sole member sends nothing'),
    onFailed: (_, error) => assert.fail(error),
    onWarning: (_, error) => assert.fail(error),
  })

const node = await start()
for (let at = 0; at < Number(groupCount); at++) await node.createGroup(`group-${at}`)
const groups = [...node.groups.values()]
for (; !groups.every(({ engine }) => engine.status().isLeader); await setTimeout(1)) node.tick()
await Promise.all(groups.map(({ engine }) => engine.propose('command')))
for (const { storage } of groups) while (storage.snapshots.list().length === 0) await setTimeout(10)
await node.close()

const restarted = await start()
const restored = [...restarted.groups.values()].filter(({ machine }) => machine.items.length === 1)
process.stdout.write(`${restored.length}\n`)
await restarted.close()
