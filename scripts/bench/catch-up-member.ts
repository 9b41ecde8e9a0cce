// A member started by catch-up.ts. Its state is empty, so that only the log is measured.
import { setTimeout as sleep } from 'node:timers/promises'
import { openMember } from '../../dist/src/api/cluster.js'

const opening = openMember({
  ...JSON.parse(process.argv[2]),
  machine: { apply() {}, save: () => [], load() {} },
  // Keep the whole log, because a snapshot would spare the member from copying it.
  snapshotAfterBytes: 2 ** 40,
  timeoutMs: 600_000,
})
let watch

const requests = {
  write: (member) => member.propose(0),
  async fill(member, { mebibytes }) {
    for (let written = 0; written < mebibytes; written++) await member.propose(Buffer.alloc(2 ** 20))
  },
  /** Writes one command at a time, until `report`. */
  watch(member) {
    const startBytes = process.memoryUsage.rss()
    watch = { pauseMs: 0, addedBytes: 0 }
    setInterval(() => {
      watch.addedBytes = Math.max(watch.addedBytes, process.memoryUsage.rss() - startBytes)
    }, 10)
    void (async () => {
      for (; ; await sleep(5)) {
        const startedAt = performance.now()
        await member.propose(0)
        watch.pauseMs = Math.max(watch.pauseMs, performance.now() - startedAt)
      }
    })()
  },
  async report(member) {
    await member.propose(0)
    return watch
  },
  async ready(member) {
    while (member.status.state !== 'ready') await sleep(10)
  },
}

process.on('message', async (request) => {
  process.send({ ...(await requests[request.kind](await opening, request)) })
})
process.on('disconnect', () => process.exit())
