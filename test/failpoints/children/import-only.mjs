// Imports the process-wide registry, and uses it only if argv[2] is `use`.
import { writeSync } from 'node:fs'
import { failpoints } from '../../../dist/failpoints/index.js'

writeSync(1, 'imported\n')
if (process.argv[2] === 'use') {
  try {
    failpoints.hit('any.site')
  } catch (error) {
    writeSync(1, `${error.code} ${/column (\d+)/.exec(error.message)?.[1]}\n`)
  }
}
