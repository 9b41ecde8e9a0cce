/** Runs the recipes of docs/crash-tests.md as they are written. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { temporaryDirectory } from '../temporary-directory.ts'
import { projectPath } from './command.ts'

/** @param change Text in the recipe's code, and its replacement. */
export function runRecipe(heading: string, effort: number, change?: readonly [string, string]) {
  const sections = readFileSync(projectPath('docs/crash-tests.md'), 'utf8').split(/^#+ /m)
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const blocks = Array.from(section.matchAll(/^```\w+\n(.*?)^```/gms), ([, code = '']) =>
    change === undefined ? code : code.replace(...change),
  )
  const cwd = temporaryDirectory()
  const script = blocks.pop()
  if (script === undefined) throw new Error(`There is no recipe "${heading}"`)
  for (const code of blocks) writeFileSync(join(cwd, /^\/\/ (\S+)/.exec(code)?.[1] ?? ''), code)
  const main = projectPath('conformance/dist/run/main.js')
  const npx = `npx() { shift; node '${main}' --effort ${effort} "$@"; }`
  const { status, stdout, stderr } = spawnSync('/bin/sh', ['-c', `${npx}\n${script}`], {
    cwd,
    encoding: 'utf8',
    env: { ...process.env, PATH: `${dirname(process.execPath)}:${process.env['PATH']}` },
  })
  return { status, output: stdout + stderr }
}
