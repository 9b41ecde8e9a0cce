// Prints argv[2] bytes to a non-blocking standard error. Accessing `process.stderr` makes it non-blocking.
import { failpoints } from '../../../dist/failpoints/index.js'

process.stderr.on('error', () => {})
failpoints.arm('child.site', `print(${'a'.repeat(Number(process.argv[2]))})`)
failpoints.hit('child.site')
