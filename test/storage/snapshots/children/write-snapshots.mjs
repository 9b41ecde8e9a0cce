// Writes `count` snapshots of `bytes` bytes each, retaining the newest two. Prints a JSON line before and
// after each step.
// Usage: write-snapshots.mjs <directory> <count> <bytes>
import { writeSync } from 'node:fs'
import { failpoints } from '../../../../dist/failpoints/index.js'
import { SnapshotStore } from '../../../../dist/src/storage/snapshots/index.js'

const [directory, count, bytes] = process.argv.slice(2)
const send = (line) => writeSync(1, `${JSON.stringify(line)}\n`)
const chunkBytes = 100_000

const store = SnapshotStore.open(directory, { failpoints })
failpoints.countHits(true)
for (let index = 1; index <= Number(count); index++) await tryOne(index)
send({ hits: Object.fromEntries(failpoints.sites().map(({ name, hits }) => [name, hits])) })
send({ listed: store.list().map(({ index }) => index) })

async function tryOne(index) {
  try {
    await writeOne(index)
  } catch ({ name, reason, inDoubt }) {
    send({ failed: index, name, reason, inDoubt, listed: store.list().map((info) => info.index) })
  }
}

async function writeOne(index) {
  const writer = store.createWriter({ index, term: 1, membership: Buffer.from(`members at ${index}`) })
  send({ started: writer.id })
  for (let at = 0; at < Number(bytes); at += chunkBytes) {
    const chunk = Buffer.alloc(Math.min(chunkBytes, Number(bytes) - at), index)
    await new Promise((resolve) => writer.write(chunk, resolve))
  }
  const { id } = await writer.finish()
  send({ acked: id })
  send({
    removing: store
      .list()
      .slice(2)
      .map((info) => info.id),
  })
  await store.retain(2)
  send({ removed: true })
}
