/** Runs the `holdfast-conformance` command. */
import { accessSync, constants, existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { availableParallelism, release } from 'node:os'
import { dirname, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { AdapterError, commandUrl } from '../adapters/index.ts'
import { adoptChildren } from '../core/cleanup.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { faultModes, type Target } from '../faults/index.ts'
import { workloadMode } from '../faults/workload.ts'
import {
  formatCount,
  formatText,
  type RunReport,
  type TestResult,
  verdictOf,
  writers,
} from '../report/index.ts'
import { straceProblem } from '../trace/strace.ts'
import {
  adviseOption,
  builtInAdapterUrls,
  describeSample,
  repeatsLayers,
  skipSlowJob,
} from './built-in-stores.ts'
import { checkAdapter, noFaultsMode } from './check-adapter.ts'
import { type KnownFindings, readKnownFindings } from './known-findings.ts'
import { CommandLineError, help, type Options, parseOptions, toModuleUrl } from './options.ts'
import { describeShortRun, type Job, loadTargets, planJobs } from './plan.ts'
import { replay } from './replay.ts'
import type { JobOptions } from './run.ts'
import { Schedule } from './schedule.ts'

const exitCodes = { passed: 0, failed: 1, incomplete: 3 }

const print = (text: string): void => void process.stdout.write(`${text}\n`)

async function main(args: readonly string[]): Promise<number> {
  const options = parseOptions(args)
  const information = findInformation(options)
  if (information !== undefined) {
    print(information)
    return 0
  }
  if (options.timeout !== undefined) process.env['HOLDFAST_TIMEOUT_SECONDS'] = String(options.timeout)
  adoptChildren()
  createOutputDirectories(options)
  const known = readKnownFindings(options.known)
  // A command names only a kind, which several built-in stores share.
  const optionsFor = ({ adapterUrl }: Target) =>
    options.isBuiltIn ? { ...options, adapter: relative('.', fileURLToPath(adapterUrl)) } : options
  const results = await run(options, { ...options, known, optionsFor })
  writeReports(results, options, known)
  return exitCodes[verdictOf(results)]
}

/** Returns the text to print instead of running tests, if the arguments ask for one. */
function findInformation(options: Options): string | undefined {
  if (options.help) return help
  return options.version ? readVersion() : undefined
}

const readVersion = (): string =>
  JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')).version

async function run(options: Options, jobOptions: JobOptions): Promise<TestResult[]> {
  const { jobs, baselines } = await listJobs(options)
  if (options.replay !== undefined) return [await replay(options.replay, [...jobs, ...baselines], jobOptions)]
  print(
    `Running ${formatCount(jobs.filter(({ isSkipped }) => !isSkipped).length, 'test')} with seed ${options.seed}`,
  )
  const schedule = new Schedule(jobOptions)
  const resultOf = (job: Job): TestResult => schedule.resultOf(job)
  const listResults = (): TestResult[] => [
    ...baselines
      .map(resultOf)
      .filter(({ findings, outcome }) => findings.length > 0 || outcome === 'incomplete'),
    ...jobs.map(resultOf),
  ]
  // Keep listening while the reports are written, because under npx a Ctrl-C arrives twice.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(signal, () => {
      schedule.cancel(`${signal} interrupted the run`)
      writeReports(listResults(), options, jobOptions.known)
      // The adapter may have its own listeners.
      process.removeAllListeners(signal)
      process.stdout.write('', () => dieOf(signal))
    })
  await schedule.run(baselines)
  if (baselines.some((job) => resultOf(job).outcome === 'failed'))
    schedule.cancel('the store fails without any fault. Fix that first, or list the finding in --known')
  await schedule.run(jobs)
  return listResults()
}

/** Dies of the signal, so that a calling shell stops too. */
function dieOf(signal: NodeJS.Signals): void {
  // On Windows, a killed process exits with 1, which would claim a finding.
  if (process.platform === 'win32') process.off('exit', onEarlyExit).exit(exitCodes.incomplete)
  process.kill(process.pid, signal)
}

/** Runs before the tests, so that a mistyped path does not waste their results. */
function createOutputDirectories({ junit, json, html, keep }: Options): void {
  for (const file of [junit, json, html])
    if (file !== undefined && existsSync(file) && statSync(file).isDirectory())
      throw new CommandLineError(`Cannot write to ${file}: it is a directory. Name a file`)
  for (const directory of [...[junit, json, html].map((file) => file && dirname(file)), keep])
    try {
      if (directory === undefined) continue
      mkdirSync(directory, { recursive: true })
      accessSync(directory, constants.W_OK)
    } catch (cause) {
      throw new CommandLineError(`Cannot write to ${directory}: ${(cause as Error).message}`, { cause })
    }
}

const isSample = (options: Options): boolean => options.isBuiltIn && !options['all-combinations']

/** The baselines run first, without faults. */
async function listJobs(options: Options): Promise<{ jobs: Job[]; baselines: Job[] }> {
  const { workload, check, setup, volatile: volatileFiles, filesystem: fileSystem, isBuiltIn } = options
  if (workload !== undefined && check !== undefined) {
    const mode = workloadMode({ workload, check, setup, volatileFiles, dataDirectories: options.data })
    const target = {
      kind: 'program',
      adapterUrl: '',
      storage: 'workload',
      fileSystem,
      recorder: 'strace',
    } as const
    const obstacle = straceProblem()
    return { jobs: [{ ...target, mode, obstacle, needsStrace: obstacle !== undefined }], baselines: [] }
  }
  const all = await loadTargets(await resolveAdapterUrls(options), { fileSystem, recorder: options.recorder })
  const targets = all
    .filter(({ kind }) => options.kind?.includes(kind) ?? true)
    .filter((target) => !isSample(options) || !repeatsLayers(target))
  if (targets.length === 0)
    throw new CommandLineError(`The store supports none of the requested kinds: ${options.kind}`)
  // A token may name any mode.
  const selection = options.replay === undefined ? options : { fault: faultModes.map(({ name }) => name) }
  const jobs = await planJobs(targets, selection)
  return {
    jobs: isSample(options) ? jobs.map(skipSlowJob) : jobs,
    baselines: isBuiltIn ? [] : targets.map((target) => ({ ...target, mode: noFaultsMode })),
  }
}

async function resolveAdapterUrls({ adapter, command }: Options): Promise<readonly string[]> {
  const url = command === undefined ? adapter && toModuleUrl(adapter) : await commandUrl(command)
  if (url === undefined) return builtInAdapterUrls
  const { missingCalls = [] } = await checkAdapter(url)
  if (missingCalls.length > 0) print(`Optional calls that the adapter lacks: ${missingCalls.join(', ')}`)
  return [url]
}

/** Lists the known findings that did not occur. A run that was cut short cannot tell. */
function findAbsent(known: KnownFindings, results: readonly TestResult[]): string[] {
  if (results.some(({ reason, outcome }) => reason !== undefined && outcome !== 'skipped')) return []
  const seen = results.flatMap(({ findings }) => findings.map(({ id }) => id))
  return Object.keys(known).filter((id) => !seen.includes(id))
}

const describeHost = ({ seed, effort, filesystem = 'posix' }: Options): RunReport['host'] => ({
  version: readVersion(),
  seed: String(seed),
  effort: String(effort),
  filesystem,
  node: process.version,
  cores: String(availableParallelism()),
  system: `${process.platform} ${release()} ${process.arch}`,
})

function writeReports(results: readonly TestResult[], options: Options, known: KnownFindings): void {
  const warnings = findAbsent(known, results).map(
    (id) => `known finding ${id} did not occur. If it is fixed, remove it from ${options.known}`,
  )
  const isShort = options.effort < 1 && !options.workload && !options.replay
  const shortRun = isShort ? [describeShortRun(options.effort, adviseOption('--effort 1'))] : []
  const report = { results, warnings: [...warnings, ...shortRun], host: describeHost(options) }
  // The report files always have the full account of what was not tested.
  const isBrief = isSample(options) && verdictOf(results) === 'passed'
  print(`\n${isBrief ? formatText({ ...report, warnings }, describeSample()) : formatText(report)}`)
  for (const [name, write] of Object.entries(writers)) {
    const file = options[name as keyof typeof writers]
    if (file !== undefined) writeFileSync(file, write(report))
  }
  if (options.html !== undefined) print(`HTML report: ${resolve(options.html)}`)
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
