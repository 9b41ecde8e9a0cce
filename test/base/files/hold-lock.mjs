/**
 * Holds the owner lock of a directory until the process is killed or stdin closes. Prints `held`, or the
 * error code and the current owner's pid.
 *
 * With `--with-child`, it also spawns a detached child that prints its pid and runs until it is killed, or for
 * two minutes. That child cannot wait on stdin, which Node.js closes as soon as this process exits.
 *
 * Usage: node hold-lock.mjs <directory> [--with-child]
 */
import { spawn } from 'node:child_process'
import { writeSync } from 'node:fs'
import { OwnerLock, Path } from '../../../dist/src/base/files/index.js'

const [directory, withChild] = process.argv.slice(2)
try {
  const lock = OwnerLock.acquire(new Path(directory))
  if (withChild !== undefined) {
    const script =
      "setTimeout(() => {}, 120_000); require('node:fs').writeSync(1, 'child ' + process.pid + '\\n')"
    spawn(process.execPath, ['-e', script], { stdio: 'inherit', detached: true })
  }
  writeSync(1, 'held\n')
  process.stdin.resume()
  process.stdin.on('end', () => lock.release())
} catch (error) {
  writeSync(1, `${error.code} ${error.owner?.pid}\n`)
}
