/** Runs the `holdfast-conformance` command. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { otherStep } from '../../src/core/trace-steps.ts'
import type { Finding, TestResult } from '../../src/report/index.ts'

export const projectPath = (path: string): string =>
  fileURLToPath(new URL(`../../../${path}`, import.meta.url))

/** Runs the command with the seed 1, unless `args` has another. */
export const crashTest = (args: readonly string[], env = process.env) =>
  runCommand(['--seed', '1', ...args], env)

/** The JSON report has each step of a trace as a line of text. */
const asSteps = (key: string, value: string[]) => (key === 'trace' ? value.map(otherStep) : value)

export function runCommand(args: readonly string[], env = process.env) {
  const report = join(temporaryDirectory(), 'report.json')
  const command = [projectPath('conformance/dist/run/main.js'), '--json', report, ...args]
  const { status, stdout, stderr } = spawnSync(process.execPath, command, { encoding: 'utf8', env })
  if (status === 70) throw new Error(stderr)
  const results: TestResult[] = status === 2 ? [] : JSON.parse(readFileSync(report, 'utf8'), asSteps).results
  return { status, output: stdout + stderr, results, findings: results.flatMap(({ findings }) => findings) }
}

/** Writes a file for `--known`, and returns its path. */
export function writeKnown(content: object): string {
  const file = join(temporaryDirectory(), 'known.json')
  writeFileSync(file, JSON.stringify(content))
  return file
}

/** Returns the option that tolerates what a pattern matches. */
export const knownPattern = (pattern: string): string => `--known=${writeKnown({ [pattern]: 'a note' })}`

/** Matches the loss that a race causes, whether or not the tests see that it depends on chance. */
export const racePattern = '/^(missing|wrong) data($| that depends on chance)/'

/** Returns the option that tolerates the causes of these findings, as one run of `--update-known` would. */
export function known(findings: readonly Finding[]): string {
  const byId = Map.groupBy(
    findings.flatMap(({ entries }) => entries),
    ({ id }) => id,
  )
  const entries = Array.from(byId, ([id, group]) => [id, { causes: group.map(({ cause }) => cause) }])
  return `--known=${writeKnown(Object.fromEntries(entries))}`
}

/** Zombies do not count, because a container may have no process that reaps them. */
export function isRunning(pid: number): boolean {
  try {
    return !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z')
  } catch {
    return false
  }
}
