// Writes the tables of failpoint sites to the documentation of both packages. With --check, fails if one is
// stale. Usage: npx tsx scripts/failpoint-table.ts [--check]
import { readFileSync, writeFileSync } from 'node:fs'
import { replicaSites } from '../cluster/src/replica/failpoint-sites.ts'
import { type BuiltInSite, builtInSites } from '../failpoints/index.ts'

const header = '| site | where | effect of `return` |\n| --- | --- | --- |\n'
/** The pages define a word for this effect. */
const usualEffect = 'WriteFailedError, usable, change lost.'

function updateTable(page: string, sites: readonly BuiltInSite[]): void {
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
    process.stderr.write(`The table in ${page} is stale. Run npx tsx scripts/failpoint-table.ts\n`)
    process.exitCode = 1
  }
}

updateTable('docs/appendix/failpoints.md', builtInSites)
updateTable('cluster/docs/replica.md', replicaSites)
