#!/usr/bin/env node
/** Entry point of the `holdfast-conformance` command. */
import { writeFileSync } from 'node:fs'
import { availableParallelism, release } from 'node:os'
import { pathToFileURL } from 'node:url'
import { AdapterError, commandUrl } from '../adapters/index.ts'
import { listCases } from '../cases/index.ts'
import { type FaultMode, faultModes } from '../faults/index.ts'
import {
  failsRun,
  formatResultLine,
  formatTestFailure,
  formatTotals,
  type HostInfo,
  summarizeModes,
  type TestResult,
  writers,
} from '../report/index.ts'
import { checkAdapter } from './check-adapter.ts'
import { applyKnownFailures, readKnownFailures } from './known-failures.ts'
import { CommandLineError, help, type Options, parseOptions } from './options.ts'
import { replay } from './replay.ts'
import { loadTargets, runCases, runFaultModes } from './run.ts'

const print = (text: string): void => void process.stdout.write(`${text}\n`)

async function main(args: readonly string[]): Promise<number> {
  if (args[0] === 'list') {
    print(listCases())
    return 0
  }
  const options = parseOptions(args)
  if (options.help) {
    print(help.replace('FAULT_MODES', faultModes.map(({ name }) => name).join(', ')))
    return 0
  }
  const chosen = options.fault?.map(findFaultMode) ?? faultModes
  const known = readKnownFailures(options.known)
  const adapterUrls = await resolveAdapterUrls(options)
  for (const url of adapterUrls) await checkAdapter(url)
  const targets = await loadTargets(adapterUrls, options.kind)
  if (targets.length === 0)
    throw new CommandLineError(`The store supports none of the requested kinds: ${options.kind}`)
  const replayCommand = (token: string): string =>
    ['npx holdfast-conformance', ...adapterArgs(options), '--replay', token].join(' ')
  if (options.replay !== undefined) {
    const result = await replay(options.replay, targets, replayCommand)
    print(
      result.outcome === 'passed'
        ? `${result.storage} passed: the failure did not reproduce (${result.id})`
        : formatTestFailure(result),
    )
    return failsRun(result) ? 1 : 0
  }

  const results: TestResult[] = []
  const onResult = (found: TestResult): void => {
    const result = applyKnownFailures(found, known)
    results.push(result)
    // Omit named cases that passed, because they would flood the output.
    if (result.outcome !== 'passed' || Object.keys(result.counts).length > 0) print(formatResultLine(result))
    if (!failsRun(result)) return
    const same = results.find((other) => other !== result && isSameFailure(other, result))
    print(same === undefined ? `\n${formatTestFailure(result)}\n` : `           same failure as ${same.id}`)
  }
  const onViolation = (id: string): void => print(`shrinking  a failing history of ${id}`)
  const runOptions = { seed: options.seed, seconds: options.seconds, replayCommand, onViolation, onResult }
  await Promise.all([
    runFaultModes(targets, chosen, runOptions),
    options.fault === undefined && runCases(targets, runOptions),
  ])
  const host = describeHost(options)
  for (const [name, write] of Object.entries(writers)) {
    const file = options[name as keyof typeof writers]
    if (file !== undefined) writeFileSync(file, write(results, host))
  }
  print(
    `\n${summarizeModes(
      results,
      chosen.map(({ name }) => name),
    ).join('\n')}`,
  )
  print(`\n${formatTotals(results, host)}`)
  return computeExitCode(results, options)
}

const isSameFailure = (a: TestResult, b: TestResult): boolean =>
  a.storage === b.storage && b.failure !== undefined && a.failure?.violation.text === b.failure.violation.text

/** Computes the exit code. With `--fault`, every test must have run. Otherwise at least one must have. */
function computeExitCode(results: readonly TestResult[], { fault }: Options): number {
  if (results.some(failsRun)) return 1
  const hasRun = ({ outcome }: TestResult): boolean => outcome !== 'skipped'
  return (fault === undefined ? results.some(hasRun) : results.every(hasRun)) ? 0 : 3
}

async function resolveAdapterUrls({ adapter, command }: Options): Promise<string[]> {
  if (command !== undefined) return [await commandUrl(command)]
  if (adapter !== undefined) return [new URL(adapter, pathToFileURL(`${process.cwd()}/`)).href]
  return ['log', 'file-state-machine'].map((name) => new URL(`../stores/${name}.js`, import.meta.url).href)
}

function adapterArgs({ adapter, command }: Options): string[] {
  if (command !== undefined) return ['--command', `'${command}'`]
  return adapter === undefined ? [] : [adapter]
}

function findFaultMode(name: string): FaultMode {
  const found = faultModes.find((mode) => mode.name === name)
  if (found !== undefined) return found
  throw new CommandLineError(
    `Unknown fault mode "${name}": expected one of ${faultModes.map((mode) => mode.name).join(', ')}`,
  )
}

const describeHost = ({ seed }: Options): HostInfo => ({
  ...{ seed: String(seed), node: process.version, cores: String(availableParallelism()) },
  system: `${process.platform} ${release()} ${process.arch}`,
})

try {
  // Exit explicitly, because an adapter may have leaked timers or handles.
  process.exit(await main(process.argv.slice(2)))
} catch (error) {
  const isUsage = error instanceof CommandLineError || error instanceof AdapterError
  process.stderr.write(`${isUsage ? (error as Error).message : String((error as Error).stack)}\n`)
  process.exit(isUsage ? 2 : 70)
}
