// Hits the site argv[2], whose callback returns a promise, and catches the error as cleanup code would.
import { writeSync } from 'node:fs'
import { failpoints } from '../../../dist/failpoints/index.js'

failpoints.arm(process.argv[2], () => Promise.resolve())
try {
  failpoints.hit(process.argv[2])
} catch (error) {
  writeSync(1, error.code)
}
