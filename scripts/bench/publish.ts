import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const docs = join(import.meta.dirname, '../../docs')

/** Replaces the text between `<!-- bench:PART -->` and `<!-- /bench -->`, and the chart if the part has one. */
export function publish(part, text, chart) {
  const section = new RegExp(`(?<=<!-- bench:${part} -->\n).*?(?=<!-- /bench -->)`, 's')
  const page = join(docs, 'benchmarks.md')
  const updated = readFileSync(page, 'utf8').replace(section, () => `\n${text}\n\n`)
  writeFileSync(page, updated)
  if (chart !== undefined) writeFileSync(join(docs, 'benchmarks.svg'), chart)
}
