// Opens a file log and an LMDB log twice each under the directory argv[2], and prints the code of each error.
import { writeSync } from 'node:fs'
import { join } from 'node:path'
import { openLog } from '../../../dist/src/api/holdfast.js'
import { LmdbEnvironment } from '../../../dist/src/storage/lmdb/index.js'
import { openLmdbLogIn } from '../../../dist/src/storage/log/lmdb/index.js'

const environment = LmdbEnvironment.open(join(process.argv[2], 'lmdb'), { create: true })
const openFiles = () => openLog(join(process.argv[2], 'files'), { create: true })
const openLmdb = () => openLmdbLogIn(environment, 'log', { create: true })
for (const open of [openFiles, openFiles, openLmdb, openLmdb]) {
  try {
    open().close()
  } catch (error) {
    writeSync(1, `${error.code}\n`)
  }
}
environment.close()
