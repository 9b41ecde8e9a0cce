// Fills an LMDB store beyond the heap limit and transfers it to a second store. Prints whether the digests
// match, the number of keys received, and the peak size of the heap and buffers during the transfer.
import { join } from 'node:path'
import { LmdbStateMachine } from '../../../../dist/src/state/kv/index.js'

const [directory, ...numbers] = process.argv.slice(2)
const [keys, valueBytes] = numbers.map(Number)
const batch = 1000
const value = Buffer.alloc(valueBytes, 'v')

const start = async (name) => {
  const machine = new LmdbStateMachine(join(directory, name), { create: true })
  await machine.start()
  return machine
}

const source = await start('source')
for (let from = 1; from <= keys; from += batch) {
  const commands = Array.from({ length: Math.min(batch, keys + 1 - from) }, (_, at) => ({
    kind: 'put',
    key: Buffer.from(`key ${from + at}`),
    value,
  }))
  await source.execute(commands)
}
const { sha256 } = await source.digest({ deep: true })
let target = await start('target')
let peakBytes = 0

async function* measured(chunks) {
  for await (const chunk of chunks) {
    const { heapUsed, arrayBuffers } = process.memoryUsage()
    peakBytes = Math.max(peakBytes, heapUsed + arrayBuffers)
    yield chunk
  }
}

const { data, at, release } = await source.snapshot()
await target.restore(measured(data), at).finally(release)
await target.close()
target = await start('target')
const isSame = (await target.digest({ deep: true })).sha256 === sha256
process.stdout.write(JSON.stringify({ isSame, keys: target.size().keys, peakBytes }))
await Promise.all([source.close(), target.close()])
