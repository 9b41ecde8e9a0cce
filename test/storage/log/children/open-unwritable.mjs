/** Opens a log in a read-only directory. Root bypasses permissions, so it first switches to `nobody`. */
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { openLmdbLog } from '../../../../dist/src/storage/log/lmdb/index.js'
import { errorFields, send } from './send.mjs'

const [directory, where] = process.argv.slice(2)
chmodSync(directory, 0o555)
if (process.geteuid() === 0) process.setuid(65534)
try {
  openLmdbLog(where === 'here' ? directory : join(directory, 'new'), { create: true })
  send('opened')
} catch (error) {
  send(errorFields(error))
}
