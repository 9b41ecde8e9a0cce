import { existsSync } from 'node:fs'
import { execute } from './embed-example.ts'

/** Installs better-sqlite3 for the example `own-database`, whose machine the cluster's example uses too. */
export async function installSqlite(): Promise<void> {
  const folder = 'examples/own-database'
  if (existsSync(`${folder}/node_modules`)) return
  await execute('npm', ['install', '--prefix', folder, '--no-package-lock', '--no-audit'])
}
