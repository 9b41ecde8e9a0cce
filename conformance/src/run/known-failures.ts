/** Known failures still run, so that the report can flag those that have been fixed. */
import { readFileSync } from 'node:fs'
import type { TestResult } from '../report/index.ts'
import { CommandLineError } from './options.ts'

/** A note for each known failure, keyed by test ID. */
type KnownFailures = Readonly<Record<string, string>>

/** @throws {CommandLineError} If the file is unreadable or is not a JSON object of strings. */
export function readKnownFailures(file: string | undefined): KnownFailures {
  if (file === undefined) return {}
  try {
    const known: unknown = JSON.parse(readFileSync(file, 'utf8'))
    if (
      typeof known === 'object' &&
      known !== null &&
      Object.values(known).every((reason) => typeof reason === 'string')
    )
      return known as KnownFailures
  } catch (error) {
    throw new CommandLineError(`Cannot read ${file}: ${(error as Error).message}`)
  }
  throw new CommandLineError(
    `Invalid known-failure file ${file}: expected a JSON object such as { "kill log": "reason or link" }`,
  )
}

export function applyKnownFailures(result: TestResult, known: KnownFailures): TestResult {
  const reason = known[result.id]
  if (reason === undefined) return result
  if (result.outcome === 'failed') return { ...result, outcome: 'known', reason }
  return result.outcome === 'passed' ? { ...result, outcome: 'fixed', reason } : result
}
