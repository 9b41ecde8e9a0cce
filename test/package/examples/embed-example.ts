import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'

export const execute = promisify(execFile)
export const example = resolve('examples/embed')

export async function installExample(): Promise<void> {
  if (existsSync(join(example, 'node_modules'))) return
  await execute('npm', [
    'install',
    '--prefix',
    example,
    '--ignore-scripts',
    '--no-package-lock',
    '--no-audit',
  ])
}
