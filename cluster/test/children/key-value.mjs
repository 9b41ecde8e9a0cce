/** A key-value member that its parent can query, isolate, and have killed at a failpoint. */
import { writeSync } from 'node:fs'
import { failpoints } from 'holdfast/failpoints'
import { openKeyValue, tcpTransport } from 'holdfast-cluster'

let isIsolated = false
let logStats

/** Returns a TCP transport that loses everything while this member is isolated. */
function isolatableTransport() {
  const transport = tcpTransport({ insecure: true })
  const [start, send] = [transport.start.bind(transport), transport.send.bind(transport)]
  transport.send = (to, message) => void (isIsolated || send(to, message))
  transport.start = (self, receiver) =>
    start(self, {
      message: (from, message) => void (isIsolated || receiver.message(from, message)),
      snapshot: (...args) =>
        isIsolated ? Promise.reject(new Error('isolated')) : receiver.snapshot(...args),
      greeted: (id, address) => receiver.greeted(id, address),
      connected: (id) => receiver.connected?.(id),
      disconnected: (id, error) => receiver.disconnected?.(id, error),
    })
  return transport
}

const opening = openKeyValue({
  ...JSON.parse(process.argv[2]),
  transport: isolatableTransport(),
  timeoutMs: 2000,
  electionTimeoutMs: 500,
  controlRecordAfterEntries: 5,
  snapshotAfterBytes: 20_000,
  maxRetainedLogBytes: 0,
  observer: { onOpen: ({ store, stats }) => (logStats = store === 'log' ? stats : logStats) },
  onFailed(error) {
    writeSync(2, `${error.stack}\n`)
    process.exit(1)
  },
})

const calls = {
  put: (kv, { key, value, ...options }) => kv.put(key, value.padEnd(2000), options),
  get: async (kv, { key }) => (await kv.get(key))?.value.toString().trimEnd(),
  keys: async (kv) => (await kv.scan()).entries.map(({ key }) => key.toString()),
  async digest(kv) {
    const { at, ...checksums } = await kv.digest()
    return { revision: at.revision, ...checksums }
  },
  snapshot: (kv) => kv.member.snapshot(),
  lead: ({ member }) => member.transferLeadership(member.status.id),
  checkpoint: (kv) => kv.store.checkpoint(),
  log: () => logStats(),
  isolate: (_, value) => (isIsolated = value),
  arm(_, site) {
    failpoints.arm(site, () => {
      writeSync(1, site)
      process.kill(process.pid, 'SIGKILL')
    })
  },
}

process.on('message', async ({ call, kind, payload }) => {
  const kv = await opening
  try {
    process.send({ call, result: await calls[kind](kv, payload) })
  } catch ({ code = 'unknown', stack }) {
    process.send({ call, code, result: stack })
  }
})
process.on('disconnect', () => process.exit())
await opening
