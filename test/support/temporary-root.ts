/** On Windows, gives the tests a temporary directory of their own, and removes it after all workers have exited. */
import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export function setup(): void {
  if (process.platform !== 'win32') return
  // The real path has no short names, such as RUNNER~1.
  const root = realpathSync.native(mkdtempSync(join(tmpdir(), 'holdfast-tests-')))
  process.env['TEMP'] = root
  process.once('exit', () => rmSync(root, { recursive: true, force: true, maxRetries: 10 }))
}
