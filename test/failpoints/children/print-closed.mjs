// Closes standard error, then triggers a `print` action argv[2] times.
import { closeSync, writeSync } from 'node:fs'
import { failpoints } from '../../../dist/failpoints/index.js'

closeSync(2)
failpoints.arm('child.site', 'print(unheard)')
for (let hit = 1; hit <= Number(process.argv[2]); hit++) {
  failpoints.hit('child.site')
  writeSync(1, `hit ${hit}\n`)
}
