// Writes a large snapshot through a pipeline, reads it back, and prints the peak RSS of each phase.
// Usage: big-snapshot.mjs <directory> <mebibytes>
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { SnapshotStore } from '../../../../dist/src/storage/snapshots/index.js'

const [directory, mebibytes] = process.argv.slice(2)
const chunk = Buffer.alloc(256 * 1024)
let maxRss = 0

function sampleMemory() {
  maxRss = Math.max(maxRss, process.memoryUsage.rss())
}

function* data() {
  for (let iteration = 0; iteration < Number(mebibytes) * 4; iteration++) {
    sampleMemory()
    // Vary the contents and allocate a new buffer for each chunk, as a state machine would.
    yield Buffer.from(chunk.fill(iteration & 0xff, 0, 8))
  }
}

const store = SnapshotStore.open(directory)
const writer = store.createWriter({ index: 1, term: 1 })
await pipeline(Readable.from(data(), { objectMode: false }), writer)
const info = await writer.finish()
const rssWriting = maxRss
maxRss = 0
let bytes = 0
for await (const part of store.open(info.id)) {
  bytes += part.length
  sampleMemory()
}
process.stdout.write(`${JSON.stringify({ bytes, rssWriting, rssReading: maxRss })}\n`)
