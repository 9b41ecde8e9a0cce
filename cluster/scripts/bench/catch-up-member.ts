// A member started by catch-up.ts. Its state is empty, so that only the log is measured.
import { setTimeout as sleep } from 'node:timers/promises'
import { type Member, openMember, tcpTransport } from 'holdfast-cluster'

export type RequestKind = keyof typeof requests
export type Report = typeof watch
type AnyMember = Member<unknown, unknown>

const opening = openMember({
  ...JSON.parse(process.argv[2] ?? ''),
  transport: tcpTransport({ insecure: true }),
  machine: { apply() {}, save: () => [new Uint8Array()], load() {} },
  // Keep the whole log, because a snapshot would spare the member from copying it.
  snapshotAfterBytes: 2 ** 40,
  timeoutMs: 600_000,
})
const watch = { pauseMs: 0, addedBytes: 0 }

const requests = {
  write: (member: AnyMember) => member.propose(0),
  async fill(member: AnyMember, mebibytes: number) {
    for (let written = 0; written < mebibytes; written++) await member.propose(Buffer.alloc(2 ** 20))
  },
  /** Writes one command at a time, until `report`. */
  watch(member: AnyMember) {
    const startBytes = process.memoryUsage.rss()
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
  report: (member: AnyMember) => member.propose(0),
  async ready(member: AnyMember) {
    while (member.status.state !== 'ready') await sleep(10)
  },
}

process.on('message', async ({ kind, mebibytes }: { kind: RequestKind; mebibytes: number }) => {
  await requests[kind](await opening, mebibytes)
  process.send?.(watch)
})
process.on('disconnect', () => process.exit())
