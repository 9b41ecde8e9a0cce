/** Compares the file of `--known` with what a run has found, and adds to it or removes from it. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { loaderFlags } from '../core/loader-flags.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { print } from '../core/terminal.ts'
import {
  type Finding,
  formatCount,
  modeOf,
  type RunReport,
  type TestResult,
  verdictOf,
} from '../report/index.ts'
import { noFaultsMode } from './check-adapter.ts'
import { errorSuffix } from './findings.ts'
import { emptyKnownFile, type KnownFindings, readKnownFile, writeKnownFile } from './known-findings.ts'
import { exitCodes, type Options, type RunSettings, stopSignals } from './options.ts'

const maxRuns = 10

const findingsOf = (results: readonly TestResult[]): Finding[] => results.flatMap(({ findings }) => findings)

const countCauses = (known: KnownFindings): number =>
  Object.values(known).flatMap(({ causes }) => causes).length

/**
 * Adds the findings of a run to `file`, and repeats that until a run passes. One run is not enough, because a
 * known finding lets the tests go further, and a store with threads fails differently each time.
 *
 * @param args The arguments of the command.
 * @returns The exit code of the last run, or the signal that has stopped it.
 */
export function updateKnownFile(
  file: string,
  options: Options,
  args: readonly string[],
): Promise<number | NodeJS.Signals> {
  if (!existsSync(file)) writeKnownFile(file, emptyKnownFile)
  return withScratchDirectory(async (directory) => {
    const report = options.json ?? join(directory, 'report.json')
    const others = args.filter((word) => word !== '--update-known')
    for (let run = 1; run <= maxRuns; run++) {
      rmSync(report, { force: true })
      const status = await runCommand(['--seed', `${options.seed}`, '--json', report, ...others])
      if ((status !== exitCodes.passed && status !== exitCodes.failed) || !existsSync(report)) return status
      const { results }: RunReport = JSON.parse(readFileSync(report, 'utf8'))
      // Read the file again, because the user may have written notes during the run.
      const before = readKnownFile(file)
      const known = addFindings(before.known, results)
      const used = settingsOf(options, results)
      // An option must not weaken every later run, so settings are recorded only once.
      const recorded = Object.entries(before.settings).filter(([, value]) => value !== undefined)
      const settings = { ...used, ...Object.fromEntries(recorded) }
      writeKnownFile(file, { settings, known })
      if (status === exitCodes.passed) {
        print(`${file} is up to date, with ${formatCount(countCauses(known), 'cause')}.`)
        if (!isDeepStrictEqual(settings, used))
          print('It keeps its own settings, not those of this run. To change them, edit "run" in it.')
        return status
      }
      const added = formatCount(countCauses(known) - countCauses(before.known), 'cause')
      print(`Added ${added} to ${file} in run ${run} of at most ${maxRuns}.\n`)
    }
    print(
      `Each of ${maxRuns} runs had new causes. If they differ only in a detail, such as the name of a file, ` +
        `add a /pattern/ for them to ${file}. Otherwise, repeat the command.`,
    )
    return exitCodes.failed
  })
}

/**
 * Each run has a process of its own, as it will in CI, because a process keeps recordings and stores for
 * reuse.
 */
async function runCommand(args: readonly string[]): Promise<number | NodeJS.Signals> {
  const main = fileURLToPath(new URL('./main.js', import.meta.url))
  const child = spawn(process.execPath, [...loaderFlags, main, ...args], { stdio: 'inherit' })
  const forward = (signal: NodeJS.Signals) => child.kill(signal)
  for (const signal of stopSignals) process.on(signal, forward)
  const [code, signal] = await once(child, 'exit')
  for (const signal of stopSignals) process.off(signal, forward)
  return code ?? signal
}

function addFindings(known: KnownFindings, results: readonly TestResult[]): KnownFindings {
  const updated = { ...known }
  const entries = findingsOf(results).flatMap((finding) =>
    finding.known === undefined ? finding.entries : [],
  )
  // A cause also tolerates its variant with an error, which is longer, and so is skipped if both are found.
  for (const { id, cause } of entries.sort((a, b) => a.cause.length - b.cause.length)) {
    const { note, causes } = updated[id] ?? { note: '', causes: [] }
    if (!causes.some((listed) => cause === listed || cause === listed + errorSuffix))
      updated[id] = { note, causes: [...causes, cause].sort() }
  }
  return updated
}

function settingsOf(
  { seed, effort, filesystem = 'posix', recorder }: Options,
  results: readonly TestResult[],
): RunSettings {
  // A test that was cancelled might still have switched to strace.
  const used = results.flatMap(({ outcome, recorder }) =>
    outcome === 'cancelled' ? [] : (recorder?.name ?? []),
  )
  const faults = [...new Set(results.map(modeOf))].filter((name) => name !== noFaultsMode.name)
  return {
    seed,
    effort,
    filesystem,
    recorder: used.includes('strace') ? 'strace' : (used[0] ?? recorder),
    faults,
  }
}

/** The keys that a run has not seen, or not with all of their causes, and those causes. */
type Absent = ReadonlyMap<string, readonly string[]>

function findAbsent(known: KnownFindings, results: readonly TestResult[]): Absent {
  const seen = Map.groupBy(
    findingsOf(results).flatMap(({ entries }) => entries),
    ({ id }) => id,
  )
  const absent = new Map<string, readonly string[]>()
  for (const [key, { causes }] of Object.entries(known)) {
    const missing = causes.filter((listed) => !seen.get(key)?.some(({ cause }) => cause === listed))
    if (missing.length > 0 || !seen.has(key)) absent.set(key, missing)
  }
  return absent
}

/** Returns a list such as `1a2b3c4d, 2 of the 3 causes of 5e6f7a8b`. */
const describeAbsent = (known: KnownFindings, absent: Absent): string =>
  Array.from(absent, ([key, { length }]) => {
    const total = known[key]?.causes.length
    return length === total ? key : `${length} of the ${total} causes of ${key}`
  }).join(', ')

/**
 * Says which known findings did not occur. Only a run that has passed can tell, because a new one can hide
 * them.
 */
export function noteAbsent(known: KnownFindings, results: readonly TestResult[]): string[] {
  const absent = findAbsent(known, results)
  if (absent.size === 0 || verdictOf(results) !== 'passed') return []
  return [
    `Known, but did not occur: ${describeAbsent(known, absent)}. If you have fixed that, run the command with --prune-known`,
  ]
}

/**
 * Removes from `file` what did not occur, and returns the notes that say so.
 *
 * @param known What the file had when the run started. The user may have edited it since, and those edits are
 * kept.
 */
export function pruneKnownFile(file: string, known: KnownFindings, results: readonly TestResult[]): string[] {
  if (verdictOf(results) !== 'passed')
    return [`Nothing was removed from ${file}, because the run did not pass`]
  const absent = findAbsent(known, results)
  if (absent.size === 0) return []
  const current = readKnownFile(file)
  const kept = Object.entries(current.known).flatMap(([key, { note, causes }]) => {
    const left = causes.filter((cause) => !absent.get(key)?.includes(cause))
    return absent.has(key) && left.length === 0 ? [] : [[key, { note, causes: left }]]
  })
  writeKnownFile(file, { ...current, known: Object.fromEntries(kept) })
  return [`Removed from ${file}: ${describeAbsent(known, absent)}`]
}

/** Explains each new finding whose ID is listed, because it would otherwise look like a false alarm. */
export function explainNewCauses(known: KnownFindings, results: readonly TestResult[]): string[] {
  const ids = findingsOf(results).flatMap(({ id, known: note }) => (note === undefined ? id : []))
  return [...new Set(ids)]
    .filter((id) => id in known)
    .map(
      (id) =>
        `${id} is a known ID, but the cause above is not listed for it, so it may be another bug. ` +
        'To tolerate that cause too, run the command with --update-known',
    )
}
