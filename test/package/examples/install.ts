/** Installs the dependencies of the examples that have their own. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'

export const execute = promisify(execFile)

export async function installIn(folder: string, ...options: string[]): Promise<void> {
  if (existsSync(join(folder, 'node_modules'))) return
  await execute('npm', ['install', '--prefix', folder, ...options, '--no-package-lock', '--no-audit'])
}

/** The cluster's example uses the machine of this one too. */
export const installSqlite = () => installIn('examples/own-database')
