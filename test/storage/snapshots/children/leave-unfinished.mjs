// Leaves a large snapshot unfinished and lets the event loop drain.
// Usage: leave-unfinished.mjs <directory>
import { SnapshotStore } from '../../../../dist/src/storage/snapshots/index.js'

const store = SnapshotStore.open(process.argv[2])
const writer = store.createWriter({ index: 1, term: 1 })
await new Promise((resolve) => writer.write(Buffer.alloc(12_000_000), resolve))
process.stdout.write(`${JSON.stringify({ started: writer.id })}\n`)
