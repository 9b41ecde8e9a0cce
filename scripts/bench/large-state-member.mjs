// A key-value member started by large-state.mjs. It answers each request with its measurements.

import { failpoints } from '../../dist/failpoints/index.js'
import { openKeyValue } from '../../dist/src/cluster/index.js'

const valueBytes = 4096
const keysPerMebibyte = 2 ** 20 / valueBytes
const keyAt = (number) => `key-${String(number).padStart(9, '0')}`
const measured = { snapshotReads: 0, installs: 0, peakBytes: 0 }

function sampleMemory() {
  // `external` includes all buffers and the engine's WebAssembly memory, but not LMDB's mapped file.
  const { heapUsed, external } = process.memoryUsage()
  measured.peakBytes = Math.max(measured.peakBytes, heapUsed + external)
}

setInterval(sampleMemory, 10)
failpoints.arm('snapshot.open', () => void measured.snapshotReads++)
const opening = openKeyValue({
  ...JSON.parse(process.argv[2]),
  timeoutMs: 1_800_000,
  observer: { onOperation: ({ kind }) => kind === 'install' && measured.installs++ },
})

const requests = {
  async fill(kv, { mebibytes }) {
    for (let from = 0; from < mebibytes * keysPerMebibyte; from += keysPerMebibyte) {
      const put = (_, at) => kv.put(keyAt(from + at), Buffer.alloc(valueBytes, at))
      await Promise.all(Array.from({ length: keysPerMebibyte }, put))
    }
  },
  async read(kv, { mebibytes }) {
    const keys = mebibytes * keysPerMebibyte
    const last = await kv.get(keyAt(keys - 1))
    if (last?.value.length !== valueBytes || kv.store.size().keys !== keys)
      throw new Error('Keys are missing')
  },
  open() {},
  add: (kv, { id, address }) => kv.member.members.add(id, address, { timeoutMs: 1_800_000 }),
}

process.on('message', async (request) => {
  await requests[request.kind](await opening, request)
  sampleMemory()
  process.send({ ...measured, peakRssBytes: process.resourceUsage().maxRSS * 1024 })
})
process.on('disconnect', () => process.exit())
