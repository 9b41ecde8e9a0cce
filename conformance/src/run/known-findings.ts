import { readFileSync } from 'node:fs'
import type { Target, Trial } from '../faults/fault-mode.ts'
import { causeOf, findingId } from './findings.ts'
import { CommandLineError } from './options.ts'

/** A note for each tolerated finding, keyed by its ID or by a regular expression between slashes. */
export type KnownFindings = Readonly<Record<string, string>>

const toPattern = (key: string): RegExp | undefined =>
  /^\/.+\/$/.test(key) ? new RegExp(key.slice(1, -1)) : undefined

/** Returns the first pattern that matches one of `texts`. */
const findKnownPattern = (known: KnownFindings, ...texts: string[]): string | undefined =>
  Object.keys(known).find((key) => texts.some((text) => toPattern(key)?.test(text)))

/**
 * Sets `knownAs` if the violation matches a pattern among the known findings. Each trial is matched
 * separately, so that a pattern never mutes a trial that merely has the same finding ID as a matching one.
 */
export const matchKnown = (trial: Trial, known: KnownFindings): Trial => ({
  ...trial,
  knownAs: trial.violation && findKnownPattern(known, trial.violation.text, causeOf(trial) as string),
})

/** Checks whether `bug` is a known pattern, or has a known ID. */
export const isKnownBug = (known: KnownFindings, target: Target, bug: string): boolean =>
  bug in known || findingId(target, bug) in known

/** @throws If `known` does not map finding IDs and patterns to strings. */
export function checkKnownFindings(known: KnownFindings): KnownFindings {
  for (const [key, note] of Object.entries(known))
    if (!(/^[\da-f]{8}$/.test(key) || toPattern(key)) || typeof note !== 'string')
      throw new CommandLineError(
        `"${key}" is not a finding ID or a /pattern/ with a note, such as { "1a2b3c4d": "reason or link" }`,
      )
  return known
}

/** @throws {CommandLineError} If the file is unreadable or invalid. */
export function readKnownFindings(file: string | undefined): KnownFindings {
  if (file === undefined) return {}
  try {
    return checkKnownFindings(JSON.parse(readFileSync(file, 'utf8')))
  } catch (cause) {
    throw new CommandLineError(`Cannot read ${file}: ${(cause as Error).message}`, { cause })
  }
}
