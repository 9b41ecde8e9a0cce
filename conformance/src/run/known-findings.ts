/**
 * The file of `--known`, which is a baseline: the causes that earlier runs have found, and the settings that
 * found them. It tolerates exactly those causes.
 *
 *     {
 *       "version": 1,
 *       "run": { "seed": 1, "effort": 1, "filesystem": "posix", "recorder": "node", "faults": ["power-loss"] },
 *       "1a2b3c4d": { "note": "a link", "causes": ["set leaves its write to store/db unsynced"] },
 *       "/bad header/": "a note"
 *     }
 */
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import type { Entry, Trial } from '../faults/fault-mode.ts'
import type { Target } from '../recording/target.ts'
import { causeOf, entriesOf } from './findings.ts'
import {
  CommandLineError,
  parseFileSystem,
  parsePositive,
  parseRecorder,
  parseSeed,
  type RunSettings,
} from './options.ts'

export interface KnownEntry {
  /** The user's note, which may be empty. */
  readonly note: string
  /** The causes that an ID tolerates. A pattern has none. */
  readonly causes: readonly string[]
}

/** Keyed by the ID of a finding, or by a regular expression between slashes. */
export type KnownFindings = Readonly<Record<string, KnownEntry>>

export interface KnownFile {
  readonly settings: RunSettings
  readonly known: KnownFindings
}

export const emptyKnownFile: KnownFile = { settings: {}, known: {} }

const formatVersion = 1

const isPattern = (key: string): boolean => /^\/.+\/$/.test(key)

const toPattern = (key: string): RegExp => new RegExp(key.slice(1, -1))

/**
 * Sets `knownAs` if the violation matches a pattern, or if its cause is listed under its ID. Each trial is
 * matched before it is merged with others, so that no entry tolerates a trial that merely belongs to the same
 * finding.
 */
export function matchKnown(trial: Trial, known: KnownFindings, target: Target): Trial {
  const { violation, needsReuse } = trial
  if (violation === undefined) return trial
  const cause = causeOf(trial) as string
  const patterns = Object.keys(known)
    .filter((key) => isPattern(key) && [violation.text, cause].some((text) => toPattern(key).test(text)))
    .map((id) => ({ id, cause }))
  const own = entriesOf(trial, target)[0] as Entry
  // The entry for a reused process tolerates nothing but makes the test use fresh ones, so its symptom is
  // irrelevant.
  const listed = (known[own.id]?.causes ?? [])
    .filter((text) => needsReuse || text === cause || text === own.cause)
    .map((text) => ({ id: own.id, cause: text }))
  const knownEntries = [...patterns, ...listed]
  return knownEntries.length === 0 ? trial : { ...trial, knownAs: knownEntries[0]?.id, knownEntries }
}

const adviceByCode: Readonly<Record<string, string>> = {
  ENOENT: '. To create it, run the command with --known FILE --update-known',
  ERR_ENCODING_INVALID_ENCODED_DATA: '. Save the file as UTF-8',
}

/** @throws {CommandLineError} If the file is unreadable or invalid. */
export function readKnownFile(file: string | URL): KnownFile {
  try {
    const content = parseObject(
      'the file',
      JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(readFileSync(file))),
    )
    const { version = formatVersion, run = {}, ...entries } = content
    if (version !== formatVersion)
      throw new Error(`it has version ${JSON.stringify(version)}, expected ${formatVersion}`)
    const known = Object.entries(entries).map(([key, value]) => [key, parseEntry(key, value)])
    return { settings: parseSettings(run), known: Object.fromEntries(known) }
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    const advice = adviceByCode[code ?? ''] ?? ''
    throw new CommandLineError(`Cannot read ${file}: ${message}${advice}`, { cause })
  }
}

/** Replaces the file with a rename, so that an interrupted write cannot lose the user's notes. */
export function writeKnownFile(file: string, { settings, known }: KnownFile): void {
  const entries = Object.entries(known).map(([key, entry]) => [key, isPattern(key) ? entry.note : entry])
  const content = { version: formatVersion, run: settings, ...Object.fromEntries(entries) }
  // Without a list of the keys, an ID that consists of digits would come first.
  const keys = ['version', 'run', ...Object.keys(settings), 'note', 'causes', ...Object.keys(known)]
  writeFileSync(`${file}.new`, Buffer.from(`${JSON.stringify(content, keys, 2)}\n`), { flush: true })
  renameSync(`${file}.new`, file)
}

/** A note alone is also valid for an ID. It tolerates nothing until `--update-known` adds the causes. */
function parseEntry(key: string, value: unknown): KnownEntry {
  if (isPattern(key)) {
    toPattern(key)
    if (typeof value !== 'string') throw new Error(`the value of the pattern ${key} must be a note in quotes`)
  } else if (!/^[\da-f]{8}$/.test(key)) {
    throw new Error(`"${key}" is not "version", "run", the ID of a finding or a /pattern/ without flags`)
  }
  if (typeof value === 'string') return { note: value, causes: [] }
  const { note = '', causes, ...unknown } = parseObject(key, value)
  if (typeof note !== 'string' || !isStrings(causes) || Object.keys(unknown).length > 0)
    throw new Error(
      `the value of ${key} must look like { "note": "a link", "causes": ["..."] }, without other keys`,
    )
  return { note, causes }
}

function parseSettings(run: unknown): RunSettings {
  const { seed, effort, filesystem, recorder, faults, ...unknown } = parseObject('"run"', run)
  for (const name of Object.keys(unknown))
    throw new Error(`"run" has "${name}": expected seed, effort, filesystem, recorder or faults`)
  if (faults !== undefined && !isStrings(faults)) throw new Error('"faults" must be a list of fault modes')
  const text = (value: unknown) => (value === undefined ? undefined : String(value))
  return {
    seed: parseSeed('seed', text(seed)),
    effort: parsePositive('effort', text(effort)),
    filesystem: parseFileSystem('filesystem', text(filesystem)),
    recorder: parseRecorder('recorder', text(recorder)),
    faults,
  }
}

function parseObject(name: string, value: unknown): Record<string, unknown> {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return { ...value }
  throw new Error(`${name} must be a JSON object`)
}

const isStrings = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((item) => typeof item === 'string')
