/** A member process for member-targets.mjs. Its state is empty, so all of its memory is overhead. */
import { randomBytes } from 'node:crypto'
import { openMember } from '../../dist/src/cluster/index.js'

const member = await openMember({
  ...JSON.parse(process.argv[2]),
  create: 'if-cluster-is-new',
  timeoutMs: 60_000,
  machine: { apply: () => undefined, save: () => [], load: () => undefined },
})
let isWriting = false
let slowestWrite

async function writeUntilStopped() {
  let slowestMs = 0
  while (isWriting) {
    const startedAt = performance.now()
    await member.propose('write')
    slowestMs = Math.max(slowestMs, performance.now() - startedAt)
  }
  return slowestMs
}

const calls = {
  leader: () => member.read(() => member.status.leader),
  async startWriting() {
    for (let count = 0; count < 100; count++) await member.propose('warm up')
    isWriting = true
    slowestWrite = writeUntilStopped()
  },
  stopWriting() {
    isWriting = false
    return slowestWrite
  },
  fill(mebibytes, clients) {
    const command = randomBytes(2 ** 20)
    let left = mebibytes
    const client = async () => {
      while (left-- > 0) await member.propose(command)
    }
    return Promise.all(Array.from({ length: clients }, client))
  },
  peakMebibytes: () => member.read(() => Math.round(process.resourceUsage().maxRSS / 1024)),
  close: () => member.close().then(() => process.exit(0)),
}

process.on('message', async ([name, ...args]) => process.send({ result: await calls[name](...args) }))
