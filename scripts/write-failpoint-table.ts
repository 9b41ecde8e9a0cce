import { readFileSync, writeFileSync } from 'node:fs'
import { relative } from 'node:path'
import type { BuiltInSite } from '../failpoints/index.ts'

const header = '| site | where | effect of `return` |\n| --- | --- | --- |\n'
/** The pages define a word for this effect. */
const usualEffect = 'WriteFailedError, usable, change lost.'

/** Replaces the table of failpoint sites in `page`. With `--check`, only fails if that table is stale. */
export function writeFailpointTable(page: string, sites: readonly BuiltInSite[]): void {
  /** Sites that differ only in their names share a row. */
  const namesByCells = new Map<string, string[]>()
  for (const { name, description, onReturn, canHold } of sites) {
    const cells = `${description}${canHold ? ' **Can hold.**' : ''} | ${onReturn.replace(usualEffect, 'Rejected.')}`
    namesByCells.set(cells, [...(namesByCells.get(cells) ?? []), `\`${name}\``])
  }
  const rows = Array.from(namesByCells, ([cells, names]) => `| ${names.join(', ')} | ${cells} |\n`)

  const path = new URL(`../${page}`, import.meta.url)
  const current = readFileSync(path, 'utf8')
  const start = current.indexOf(header)
  if (start === -1) throw new Error(`${page} has no table with this header:\n${header}`)
  const updated =
    current.slice(0, start) + current.slice(start).replace(/^(\|.*\n)+/, () => header + rows.join(''))

  if (!process.argv.includes('--check')) writeFileSync(path, updated)
  else if (updated !== current) {
    const script = relative('.', process.argv[1] ?? '')
    process.stderr.write(`The table in ${page} is stale. Run node ${script}\n`)
    process.exitCode = 1
  }
}
