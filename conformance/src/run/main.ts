#!/usr/bin/env node
/** Entry point of the `holdfast-conformance` command. */
import { accessSync, constants, mkdirSync, writeFileSync } from 'node:fs'
import { availableParallelism, release } from 'node:os'
import { dirname } from 'node:path'
import { pathToFileURL } from 'node:url'
import { AdapterError, commandUrl } from '../adapters/index.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { faultModes } from '../faults/index.ts'
import { workloadMode } from '../faults/workload.ts'
import { cases, listCases, supportsCases } from '../holdfast/cases/index.ts'
import {
  distinctFindings,
  formatCounts,
  formatFinding,
  formatResultLine,
  formatSummary,
  type TestResult,
  writers,
} from '../report/index.ts'
import { checkAdapter } from './check-adapter.ts'
import { readKnownFindings } from './known-findings.ts'
import { CommandLineError, formatReplayCommand, help, type Options, parseOptions } from './options.ts'
import { replay } from './replay.ts'
import { findFaultMode, type Job, type JobOptions, loadTargets, runCase, runJob } from './run.ts'

const concurrency = Math.min(4, Math.max(2, availableParallelism()))
const progressIntervalMs = 5000

const print = (text: string): void => void process.stdout.write(`${text}\n`)

async function main(args: readonly string[]): Promise<number> {
  const options = parseOptions(args)
  if (options.help || args[0] === 'list') {
    print(
      options.help ? help.replace('FAULT_MODES', faultModes.map(({ name }) => name).join(', ')) : listCases(),
    )
    return 0
  }
  if (options.timeout !== undefined) process.env['HOLDFAST_TIMEOUT_SECONDS'] = String(options.timeout)
  createOutputDirectories(options)
  const known = readKnownFindings(options.known)
  const replayCommand = (token: string): string => formatReplayCommand(options, token)
  const tests = await listTests(options, { ...options, known, replayCommand, onProgress: progressPrinter() })
  print(`Running ${tests.length} tests with seed ${options.seed}`)
  const results: TestResult[] = []
  const work = async (): Promise<void> => {
    for (let test = tests.shift(); test !== undefined; test = tests.shift()) addResult(results, await test())
  }
  await Promise.all(Array.from({ length: concurrency }, work))
  const seen = distinctFindings(results).map(({ finding }) => finding.id)
  for (const id of Object.keys(known).filter((id) => !seen.includes(id)))
    print(`warning     known finding ${id} did not occur. If it is fixed, remove it from ${options.known}`)
  writeReports(results, options)
  return computeExitCode(results, options)
}

/** Runs before the tests, so that a mistyped path does not waste their results. */
function createOutputDirectories({ junit, json, html, keep }: Options): void {
  for (const directory of [...[junit, json, html].map((file) => file && dirname(file)), keep])
    try {
      if (directory === undefined) continue
      mkdirSync(directory, { recursive: true })
      accessSync(directory, constants.W_OK)
    } catch (cause) {
      throw new CommandLineError(`Cannot write to ${directory}: ${(cause as Error).message}`, { cause })
    }
}

async function listTests(options: Options, jobOptions: JobOptions): Promise<(() => Promise<TestResult>)[]> {
  const jobs = await listJobs(options)
  const token = options.replay
  if (token !== undefined) return [() => replay(token, jobs, jobOptions)]
  const tests = jobs.map((job) => () => runJob(job, jobOptions))
  for (const job of options.fault === undefined ? jobs : [])
    if (job.mode.name === 'in-process' && (await supportsCases(job.adapterUrl)))
      for (const testCase of cases.filter(({ kind }) => kind === job.kind))
        tests.push(() => runCase(testCase, job, jobOptions))
  return tests
}

async function listJobs(options: Options): Promise<Job[]> {
  const { workload, check, setup, volatile: volatileFiles, filesystem: fileSystem } = options
  if (workload !== undefined && check !== undefined) {
    const mode = workloadMode({ workload, check, setup, volatileFiles })
    return [{ mode, kind: 'program', adapterUrl: '', storage: 'workload', isSimulated: false, fileSystem }]
  }
  const skipped = options.skip?.map(findFaultMode) ?? []
  const modes = (options.fault?.map(findFaultMode) ?? faultModes).filter((mode) => !skipped.includes(mode))
  const targets = await loadTargets(await resolveAdapterUrls(options), options.kind)
  if (targets.length === 0)
    throw new CommandLineError(`The store supports none of the requested kinds: ${options.kind}`)
  // Order by mode, so that the most effective mode runs on every target first.
  return modes.flatMap((mode) => targets.map((target) => ({ ...target, mode, fileSystem })))
}

async function resolveAdapterUrls({ adapter, command }: Options): Promise<string[]> {
  const url =
    command === undefined
      ? adapter && new URL(adapter, pathToFileURL(`${process.cwd()}/`)).href
      : await commandUrl(command)
  if (url === undefined)
    return ['log', 'file-state-machine'].map(
      (name) => new URL(`../holdfast/stores/${name}.js`, import.meta.url).href,
    )
  await checkAdapter(url)
  return [url]
}

function progressPrinter(): JobOptions['onProgress'] {
  let printedAt = performance.now()
  return (id, { counts, failures }) => {
    if (performance.now() - printedAt < progressIntervalMs) return
    printedAt = performance.now()
    const totals = Object.entries({ ...counts, findings: failures.size }).filter(
      ([name]) => !name.startsWith('at '),
    )
    process.stderr.write(`running     ${id}  ${formatCounts(Object.fromEntries(totals))}\n`)
  }
}

function addResult(results: TestResult[], result: TestResult): void {
  const printed = distinctFindings(results).length
  results.push(result)
  // Omit named cases that passed, because they would flood the output.
  if (result.outcome !== 'passed' || !cases.some(({ id }) => id === result.id))
    print(formatResultLine(result))
  for (const warning of result.warnings) print(`warning     ${warning}`)
  for (const { finding } of distinctFindings(results).slice(printed))
    if (finding.known === undefined) print(`\n${formatFinding(result, finding)}\n`)
}

function writeReports(results: readonly TestResult[], options: Options): void {
  const host = {
    ...{ seed: String(options.seed), effort: String(options.effort), node: process.version },
    ...{ cores: String(availableParallelism()), system: `${process.platform} ${release()} ${process.arch}` },
  }
  print(`\n${formatSummary(results, host)}`)
  for (const [name, write] of Object.entries(writers)) {
    const file = options[name as keyof typeof writers]
    if (file !== undefined) writeFileSync(file, write(results, host))
  }
}

/** With `--fault`, every test must apply to the store. Otherwise at least one must. */
function computeExitCode(results: readonly TestResult[], { fault }: Options): number {
  const count = (wanted: TestResult['outcome']): number =>
    results.filter(({ outcome }) => outcome === wanted).length
  if (count('failed') > 0) return 1
  return count('incomplete') > 0 ||
    count('skipped') >= (fault === undefined ? results.length : Math.min(1, results.length))
    ? 3
    : 0
}

// A store in this process must not be able to end the run with a pass.
const onEarlyExit = (): void => {
  process.stderr.write('The run was cut short: the adapter exited or threw outside a call\n')
  process.exitCode = 2
}
process.once('exit', onEarlyExit)
const exitCode = await main(process.argv.slice(2)).catch((error: Error) => {
  const isUsage = error instanceof CommandLineError || error instanceof AdapterError
  const code = isUsage ? 2 : error instanceof IncompleteError ? 3 : 70
  process.stderr.write(`${code === 70 ? error.stack : error.message}\n`)
  return code
})
process.off('exit', onEarlyExit)
// Exit explicitly, because an adapter may have leaked timers or handles.
process.stdout.write('', () => process.exit(exitCode))
