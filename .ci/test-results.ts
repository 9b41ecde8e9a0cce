// Prints one line per test of a vitest JSON report: "passed", "skipped NAME" or "failed NAME: REASON".
// Usage: test-results.ts REPORT HOST. If HOST is "windows", a test may skip for a feature that it names.
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'
import type { JsonTestResults } from 'vitest/node'

/** CI can install any tool but cannot grant itself privileges, so only tests with these names may skip. */
const needsPrivileges = /\(needs (root|permission to \w+|a world-readable checkout)\)/

const print = (line: string) => process.stdout.write(`${line.slice(0, 600).replaceAll('\n', ' ')}\n`)

const [report = '', host] = process.argv.slice(2)
const { testResults }: JsonTestResults = JSON.parse(readFileSync(report, 'utf8'))
for (const { name, message, assertionResults } of testResults) {
  const file = relative('.', name)
  if (message) print(`failed ${file}: ${message}`)
  for (const { fullName, status, failureMessages, meta } of assertionResults) {
    const test = `${file}: ${fullName}`
    if (status === 'passed') print('passed')
    else if (status === 'failed') print(`failed ${test}: ${failureMessages?.join(' ')}`)
    else if (host === 'windows' && 'needs' in meta) print(`skipped ${test} (needs ${meta.needs})`)
    else if (needsPrivileges.test(fullName)) print(`skipped ${test}`)
    else print(`failed ${test}: skipped, although .ci/run must install everything that it needs`)
  }
}
