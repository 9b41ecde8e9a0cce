// An HTTP server that appends to a log in the background. Started by main.mjs.
import { createServer } from 'node:http'
import { openLog } from '../../dist/src/api/holdfast.js'

const [directory, appendsPerSecond] = process.argv.slice(2)
const log = openLog(directory, { create: true })
const entries = [Buffer.alloc(256)]
const startedAt = performance.now()
let count = 0
setInterval(() => {
  for (; count < ((performance.now() - startedAt) / 1000) * appendsPerSecond; count++)
    log.write([{ kind: 'append', entries }])
}, 1)
createServer((_, response) => response.end('ok')).listen(0, '127.0.0.1', function () {
  process.send(this.address().port)
})
process.on('disconnect', () => process.exit())
