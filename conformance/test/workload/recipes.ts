/** Runs the recipes of docs/crash-tests/programs.md as they are written. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { projectPath } from '../support/command.ts'

/** @param change Text in the recipe's code, and its replacement. */
export function runRecipe(heading: string, effort: number, change?: readonly [string, string]) {
  const sections = readFileSync(projectPath('docs/crash-tests/programs.md'), 'utf8').split(/^#+ /m)
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const [, recipe] = /^```sh\n(.*?)^```/ms.exec(section) ?? []
  if (recipe === undefined) throw new Error(`There is no recipe "${heading}"`)
  if (change !== undefined && !recipe.includes(change[0]))
    throw new Error(`The recipe "${heading}" does not contain: ${change[0]}`)
  const script = change === undefined ? recipe : recipe.replace(...change)
  const main = projectPath('conformance/dist/run/main.js')
  const npx = `npx() { shift 2; node '${main}' --effort ${effort} "$@"; }`
  const { status, stdout, stderr } = spawnSync('/bin/sh', ['-c', `${npx}\n${script}`], {
    cwd: temporaryDirectory(),
    encoding: 'utf8',
    env: { ...process.env, PATH: `${dirname(process.execPath)}:${process.env['PATH']}` },
  })
  return { status, output: stdout + stderr }
}
