/** Runs the `holdfast-conformance` command. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import type { TestResult } from '../../src/report/index.ts'

export const projectPath = (path: string): string =>
  fileURLToPath(new URL(`../../../${path}`, import.meta.url))

export function crashTest(args: readonly string[], env = process.env) {
  const report = join(temporaryDirectory(), 'report.json')
  const command = [projectPath('conformance/dist/run/main.js'), '--seed', '1', '--json', report, ...args]
  const { status, stdout, stderr } = spawnSync(process.execPath, command, { encoding: 'utf8', env })
  if (status === 70) throw new Error(stderr)
  const results: TestResult[] = status === 2 ? [] : JSON.parse(readFileSync(report, 'utf8')).results
  return { status, output: stdout + stderr, results, findings: results.flatMap(({ findings }) => findings) }
}

/** Returns the option that tolerates these finding IDs and patterns. */
export function known(...keys: string[]): string {
  const file = join(temporaryDirectory(), 'known.json')
  writeFileSync(file, JSON.stringify(Object.fromEntries(keys.map((key) => [key, 'a note']))))
  return `--known=${file}`
}

/** Zombies do not count, because a container may have no process that reaps them. */
export function isRunning(pid: number): boolean {
  try {
    return !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z')
  } catch {
    return false
  }
}
