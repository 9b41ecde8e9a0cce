// Hits `child.site` in the process-wide registry argv[2] times, printing a line after each.
import { writeSync } from 'node:fs'
import { failpoints } from '../../../dist/failpoints/index.js'

process.on('exit', () => writeSync(1, 'exit handlers ran\n'))
for (let hit = 1; hit <= Number(process.argv[2]); hit++) {
  const returned = failpoints.hit('child.site')
  writeSync(1, `hit ${hit}${returned === undefined ? '' : ` returned ${returned.value}`}\n`)
}
