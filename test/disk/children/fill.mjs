/** Appends batches until the disk is full, then checks that the log remains usable. */
import { openLmdbLog } from '../../../dist/src/log/lmdb-log/index.js'
import { errorFields, send } from './send.mjs'

const [directory, entries, bytes] = process.argv.slice(2).map((word, at) => (at === 0 ? word : Number(word)))
let log = openLmdbLog(directory, { create: true })
const batch = Array.from({ length: entries }, (_, at) => new Uint8Array(bytes).fill(at + 1))
const append = () => log.writeSync([{ kind: 'append', entries: batch }])
let acked = 0
for (;;) {
  try {
    append()
    acked += entries
  } catch (error) {
    send({ acked, ...errorFields(error), nextIndex: log.nextIndex, audit: log.audit() })
    break
  }
}
// Votes, truncations and trims must still succeed, even after reopening.
log.writeSync([{ kind: 'setMeta', key: 'vote', value: new Uint8Array(100) }])
log.close()
log = openLmdbLog(directory)
log.writeSync([{ kind: 'replaceSuffix', from: acked - 1, entries: [] }])
log.defer([{ kind: 'trim', upTo: acked - 1 }])
for (let round = 0; round < 100; round++) {
  append()
  log.defer([{ kind: 'trim', upTo: log.nextIndex - entries }])
}
send({ firstIndex: log.firstIndex, nextIndex: log.nextIndex, audit: log.audit() })
log.close()
