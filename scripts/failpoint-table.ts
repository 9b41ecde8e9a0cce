// Writes the table of built-in sites to docs/appendix/failpoints.md. With --check, fails if the table is
// stale. Usage: npx tsx scripts/failpoint-table.ts [--check]
import { readFileSync, writeFileSync } from 'node:fs'
import { builtInSites } from '../failpoints/index.ts'

const path = new URL('../docs/appendix/failpoints.md', import.meta.url)
const header = '| site | where | effect of `return` | can hold |\n| --- | --- | --- | --- |\n'
const rows = builtInSites.map(
  ({ name, description, onReturn, canHold }) =>
    `| \`${name}\` | ${description} | ${onReturn} | ${canHold ? 'yes' : 'no'} |\n`,
)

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
