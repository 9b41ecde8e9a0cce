// Writes the table of built-in sites to docs/appendix/failpoints.md. With --check, fails if the table is
// stale. Usage: npx tsx scripts/failpoint-table.ts [--check]
import { readFileSync, writeFileSync } from 'node:fs'
import { builtInSites } from '../failpoints/index.ts'

const path = new URL('../docs/appendix/failpoints.md', import.meta.url)
const header = '| site | where | effect of `return` |\n| --- | --- | --- |\n'
/** The page defines a word for this effect. */
const usualEffect = 'WriteFailedError, usable, change lost.'

/** Sites that differ only in their names share a row. */
const namesByCells = new Map<string, string[]>()
for (const { name, description, onReturn, canHold } of builtInSites) {
  const cells = `${description}${canHold ? ' **Can hold.**' : ''} | ${onReturn.replace(usualEffect, 'Rejected.')}`
  namesByCells.set(cells, [...(namesByCells.get(cells) ?? []), `\`${name}\``])
}
const rows = Array.from(namesByCells, ([cells, names]) => `| ${names.join(', ')} | ${cells} |\n`)

const current = readFileSync(path, 'utf8')
const start = current.indexOf(header)
if (start === -1) throw new Error(`docs/appendix/failpoints.md has no table with this header:\n${header}`)
const updated =
  current.slice(0, start) + current.slice(start).replace(/^(\|.*\n)+/, () => header + rows.join(''))

if (!process.argv.includes('--check')) writeFileSync(path, updated)
else if (updated !== current) {
  process.stderr.write(
    'The table in docs/appendix/failpoints.md is stale. Run npx tsx scripts/failpoint-table.ts\n',
  )
  process.exitCode = 1
}
