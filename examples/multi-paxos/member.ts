// One process of the cluster. Its parent relays the messages. Arguments: DIRECTORY ID.
import { FileStateMachine } from 'holdfast/kv'
import { Acceptor } from 'holdfast/paxos'
import { type Answer, type FromMember, ids, type Request, type ToMember } from './cluster.ts'
import { startNode } from './node.ts'

const [directory = '', id] = process.argv.slice(2)
const report = (event: FromMember) => process.send?.(event)
// Everything that the node has acknowledged is durable, so it needs no orderly shutdown.
process.on('disconnect', () => process.exit())

const acceptor = Acceptor.open(directory)
const machine = new FileStateMachine(acceptor)
const node = await startNode({
  id: Number(id),
  ids,
  acceptor,
  machine,
  send: (to, message) => report({ kind: 'message', to, message }),
  onWarning: ({ message }) => process.stderr.write(`node ${id} goes on: ${message}\n`),
  minCompactionBytes: 3000, // So that a short run compacts. Use megabytes in a real node.
})

async function serve(request: Request): Promise<Answer> {
  if (request.kind === 'put') {
    const { code } = await node.propose({
      kind: 'put',
      key: Buffer.from(request.key),
      value: Buffer.from(request.value),
    })
    if (code !== 'OK') throw new Error(`The put has failed: ${code}`)
  }
  // Once a command is applied, so is all that was decided before the request. That makes the read linearizable.
  if (request.kind === 'get') await node.propose({ kind: 'noop' })
  return {
    value: request.kind === 'status' ? undefined : machine.get(Buffer.from(request.key))?.value.toString(),
    isLeader: node.status().isLeader,
    keys: machine.size().keys,
    checksum: machine.checksum(),
    firstIndex: acceptor.logStore.firstIndex,
    nextIndex: acceptor.length,
  }
}

process.on('message', (event: ToMember) => {
  if (event.kind === 'message') return node.receive(event.message, event.sender)
  const { number, request } = event
  serve(request).then(
    (answer) => report({ kind: 'answer', number, answer }),
    ({ message }: Error) => report({ kind: 'refusal', number, reason: message }),
  )
})
report({ kind: 'ready' })
