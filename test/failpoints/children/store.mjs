// Opens a log in the directory argv[2] with the default registry, and prints a line after each of 3 commits.
// Then hits a site of its own.
import { writeSync } from 'node:fs'
import { failpoints } from '../../../dist/failpoints/index.js'
import { openLog } from '../../../dist/src/api/holdfast.js'

const log = openLog(process.argv[2], { create: true })
for (let commit = 1; commit <= 3; commit++) {
  log.writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])
  writeSync(1, `commit ${commit}\n`)
}
log.close()
if (failpoints.hit('raft.vote.reply') !== undefined) writeSync(1, 'reply lost\n')
