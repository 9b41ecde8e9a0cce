// One Holdfast member and its clients. It speaks the same JSON lines as raft-peers/drive/drive.go.
import { createInterface } from 'node:readline'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { deserialize, serialize } from 'node:v8'
import { openLog } from 'holdfast'
import { openMember, type Protocol, tcpTransport } from 'holdfast-cluster'
import { quantileOf } from '../../../scripts/bench/statistics.ts'

export interface Load {
  readonly kind: 'put' | 'read'
  readonly clients: number
  readonly bytes: number
  readonly keys: number
}
export type Result = { ops: number; seconds: number; failed: number; p99?: number }
export type Status = ReturnType<typeof status>

const [protocol, id, directory, addresses] = process.argv.slice(2) as [Protocol, string, string, string]
openLog(directory, { create: true }).close()
let state = { values: new Map<string, Buffer>(), applied: 0 }
const member = await openMember({
  protocol,
  directory,
  id: Number(id),
  members: Object.fromEntries(addresses.split(',').map((address, at) => [at + 1, address])),
  transport: tcpTransport({ insecure: true }),
  machine: {
    apply({ key, value }: { key: string; value: Uint8Array }) {
      // Copy the value out of the command, as the Go state machine does.
      state.values.set(key, Buffer.from(value))
      state.applied += 1
    },
    save: () => [serialize(state)],
    async load(data) {
      state = deserialize(await buffer(data))
    },
  },
})

/** Runs closed-loop clients: each waits for its result before it sends the next request. */
async function measure({ kind, clients, seconds, bytes, keys }: Load & { seconds: number }): Promise<Result> {
  const value = Buffer.alloc(bytes, 'v')
  const times: number[] = []
  let [number, failed] = [0, 0]
  const startedAt = performance.now()
  const client = async () => {
    for (let at = performance.now(); at < startedAt + seconds * 1000; at = performance.now()) {
      const key = `key-${number++ % keys}`
      try {
        await (kind === 'read' ? member.read(() => state.values.get(key)) : member.propose({ key, value }))
        times.push(performance.now() - at)
      } catch {
        failed += 1
        await sleep(10)
      }
    }
  }
  await Promise.all(Array.from({ length: clients }, client))
  const result = { ops: times.length, seconds: (performance.now() - startedAt) / 1000, failed }
  return times.length === 0 ? result : { ...result, p99: quantileOf(times, 0.99) }
}

function status() {
  const { user, system } = process.cpuUsage()
  return { leads: member.status.role === 'leader', applied: state.applied, cpu: user + system }
}

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line)
  process.stdout.write(`${JSON.stringify(request.kind === 'status' ? status() : await measure(request))}\n`)
}
process.exit()
