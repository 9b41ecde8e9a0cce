import { readFileSync } from 'node:fs'
import { CommandLineError } from './options.ts'

/** A note for each tolerated finding, keyed by its ID. */
export type KnownFindings = Readonly<Record<string, string>>

/** @throws {CommandLineError} If the file is unreadable or does not map finding IDs to strings. */
export function readKnownFindings(file: string | undefined): KnownFindings {
  if (file === undefined) return {}
  try {
    const known = JSON.parse(readFileSync(file, 'utf8'))
    for (const [id, note] of Object.entries(known))
      if (!/^[\da-f]{8}$/.test(id) || typeof note !== 'string')
        throw new Error(`"${id}" is not a finding ID with a note, such as { "1a2b3c4d": "reason or link" }`)
    return known
  } catch (cause) {
    throw new CommandLineError(`Cannot read ${file}: ${(cause as Error).message}`, { cause })
  }
}
