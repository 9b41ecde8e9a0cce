import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')

/** Replaces the text between `<!-- bench:NAME -->` and `<!-- /bench -->`, if `page` has these markers. */
function replaceSection(page, name, text) {
  const section = new RegExp(`(?<=<!-- bench:${name} -->\n).*?(?=<!-- /bench -->)`, 's')
  const path = join(root, page)
  writeFileSync(
    path,
    readFileSync(path, 'utf8').replace(section, () => `\n${text}\n\n`),
  )
}

/** Writes the output of one part of the benchmark, and its chart if it has one, into the documentation. */
export function publish(part, text, chart) {
  for (const page of ['README.md', 'docs/benchmarks.md']) replaceSection(page, part, text)
  if (chart === undefined) return
  writeFileSync(join(root, 'docs/benchmarks.svg'), chart)
  const description = 'Throughput of Holdfast, hashicorp/raft and dragonboat'
  replaceSection('README.md', 'chart', `![${description}](docs/benchmarks.svg)`)
  replaceSection('docs/benchmarks.md', 'chart', `![${description}](benchmarks.svg)`)
}
