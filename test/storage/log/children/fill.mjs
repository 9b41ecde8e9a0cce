/**
 * Appends batches until the disk is full, then checks that the log remains usable. With 0 concurrent writers, it
 * uses blocking writes.
 */
import { openLmdbLog } from '../../../../dist/src/storage/log/lmdb/index.js'
import { errorFields, send } from './send.mjs'

const [directory, entries, bytes, writers] = process.argv
  .slice(2)
  .map((word, at) => (at === 0 ? word : Number(word)))
let log = openLmdbLog(directory, { create: true })
const batch = Array.from({ length: entries }, (_, at) => new Uint8Array(bytes).fill(at + 1))
const write = async (ops) => (writers > 0 ? log.write(ops) : log.writeSync(ops))
const append = () => write([{ kind: 'append', entries: batch }])
let acked = 0
async function fill() {
  for (; ; acked += entries) await append()
}
const [{ reason }] = await Promise.allSettled(Array.from({ length: Math.max(1, writers) }, fill))
send({ acked, ...errorFields(reason), nextIndex: log.nextIndex, audit: log.audit() })
// Votes, truncations and trims must still succeed, even after reopening.
await write([{ kind: 'setMeta', key: 'vote', value: new Uint8Array(100) }])
log.close()
log = openLmdbLog(directory)
await write([{ kind: 'replaceSuffix', from: acked - 1, entries: [] }])
log.defer([{ kind: 'trim', upTo: acked - 1 }])
for (let round = 0; round < 100; round++) {
  await append()
  log.defer([{ kind: 'trim', upTo: log.nextIndex - entries }])
}
send({ firstIndex: log.firstIndex, nextIndex: log.nextIndex, audit: log.audit() })
log.close()
