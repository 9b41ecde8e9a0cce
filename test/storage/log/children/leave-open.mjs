/** Commits and defers some writes, then exits in the requested mode without closing the log. */
import { openLmdbLog } from '../../../../dist/src/storage/log/lmdb/index.js'
import { send } from './send.mjs'

const [directory, mode] = process.argv.slice(2)
const bytes = (text) => new TextEncoder().encode(text)

let log = openLmdbLog(directory, { create: true })
log.writeSync([
  { kind: 'append', entries: [bytes('one'), bytes('two')] },
  { kind: 'setMeta', key: 'promise', value: bytes('7') },
  { kind: 'setMeta', key: 'decided', value: bytes('1') },
])
log.defer([{ kind: 'setMeta', key: 'decided', value: bytes('2') }])

if (mode === 'collect') {
  log = undefined
  for (let round = 0; round < 10; round++) globalThis.gc()
  setImmediate(() => send({ collected: true }))
} else if (mode === 'throw') {
  throw new Error('deliberate uncaught error')
} else if (mode === 'hold') {
  send({ holding: process.pid })
  process.stdin.resume()
} else {
  send({ nextIndex: log.nextIndex })
}
