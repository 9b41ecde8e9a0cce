/**
 * Appends `count` entries of `bytes` bytes, one per commit, and reports each outcome. Then reopens the log
 * and reports its content.
 */
import { openLmdbLog } from '../../../../dist/src/storage/log/lmdb/index.js'
import { errorFields, send } from './send.mjs'

const [directory, count, bytes] = process.argv.slice(2)
const log = openLmdbLog(directory, { create: true })
for (let round = 0; round < Number(count); round++) {
  send({ begin: round })
  try {
    log.writeSync([{ kind: 'append', entries: [new Uint8Array(Number(bytes)).fill(round)] }])
    send({ acked: round, nextIndex: log.nextIndex })
  } catch (error) {
    send({
      failed: round,
      ...errorFields(error),
      read: attempt(() => log.get(0)?.length),
      next: attempt(() => log.nextIndex),
    })
  }
}
log.close()
const reopened = openLmdbLog(directory)
send({
  reopened: reopened.nextIndex,
  first: Array.from(reopened.entries(), ({ value }) => value[0]),
  audit: reopened.audit(),
})
reopened.close()

function attempt(read) {
  try {
    return read()
  } catch (error) {
    return error.name
  }
}
