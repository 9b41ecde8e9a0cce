/** Transfers a large snapshot to a new member. Prints the size received and the peak RSS, both in MiB. */
import { join } from 'node:path'
import { RaftStorage } from 'holdfast/raft'
import { openMember, tcpTransport } from 'holdfast-cluster'

const [directory, stateMebibytes, address, otherAddress] = process.argv.slice(2)

let received = 0
const machine = {
  apply: () => undefined,
  *save() {
    for (let block = 0; block < Number(stateMebibytes); block++) yield Buffer.alloc(2 ** 20, block)
  },
  async load(data) {
    received = 0
    for await (const chunk of data) received += chunk.length
  },
}

async function open(id, listenAddress) {
  RaftStorage.open(join(directory, `${id}`), { create: true }).close()
  return await openMember({
    directory: join(directory, `${id}`),
    id,
    address: listenAddress,
    members: { 1: address },
    transport: tcpTransport({ insecure: true }),
    machine: { ...machine },
    timeoutMs: 600_000,
  })
}

const first = await open(1, address)
await first.propose({})
received = 0
const second = await open(2, otherAddress)
await first.members.add(2, otherAddress)
await second.read(() => undefined)
process.stdout.write(`${received / 2 ** 20} ${Math.round(process.resourceUsage().maxRSS / 2 ** 10)}\n`)
await Promise.all([first.close(), second.close()])
