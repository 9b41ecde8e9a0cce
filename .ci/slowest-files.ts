// Prints the ten files of a vitest JSON report that took the longest. Usage: slowest-files.ts REPORT
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'
import type { JsonTestResults } from 'vitest/node'

const { testResults }: JsonTestResults = JSON.parse(readFileSync(process.argv[2] ?? '', 'utf8'))
const lines = testResults
  .map(({ name, startTime, endTime }) => ({ name, seconds: (endTime - startTime) / 1000 }))
  .sort((a, b) => b.seconds - a.seconds)
  .slice(0, 10)
  .map(({ name, seconds }) => `${seconds.toFixed(1).padStart(7)} s  ${relative('.', name)}\n`)
process.stdout.write(`Its slowest files:\n${lines.join('')}`)
