import { readFileSync, writeFileSync } from 'node:fs'

/** Prints a line of a part's results. */
export type Print = (line?: string) => void

/** Replaces the text between `<!-- bench:PART -->` and `<!-- /bench -->`, and the chart if the part has one. */
export function publish(page: string, part: string, text: string, chart: string | undefined) {
  const section = new RegExp(`(?<=<!-- bench:${part} -->\n).*?(?=<!-- /bench -->)`, 's')
  const updated = readFileSync(page, 'utf8').replace(section, () => `\n${text}\n\n`)
  writeFileSync(page, updated)
  if (chart !== undefined) writeFileSync(page.replace(/md$/, 'svg'), chart)
}
