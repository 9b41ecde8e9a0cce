/** Opens an existing log, reports its next index, and exits without closing it. */
import { openLmdbLog } from '../../../../dist/src/storage/log/lmdb/index.js'
import { send } from './send.mjs'

const log = openLmdbLog(process.argv[2])
send({ opened: log.nextIndex })
process.exit(0)
