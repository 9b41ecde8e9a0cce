#!/usr/bin/env node
/** The command `holdfast-conformance`. */
import { writeFileSync } from 'node:fs'
import { availableParallelism, release } from 'node:os'
import { pathToFileURL } from 'node:url'
import { AdapterError, commandUrl } from '../adapters/index.ts'
import { listCases } from '../cases/index.ts'
import { type Ending, endings } from '../faults/index.ts'
import {
  type Host,
  isBad,
  type Row,
  rowLine,
  sum,
  summarizeModes,
  tellFailure,
  writers,
} from '../report/index.ts'
import { checkAdapter } from './check-adapter.ts'
import { readKnown, withKnown } from './known.ts'
import { help, type Options, parseOptions, UsageError } from './options.ts'
import { replay } from './replay.ts'
import { run, runCases, targetsOf } from './run.ts'

const say = (text: string): void => void process.stdout.write(`${text}\n`)

async function main(words: readonly string[]): Promise<number> {
  if (words[0] === 'list') {
    say(listCases())
    return 0
  }
  const options = parseOptions(words)
  if (options.help) {
    say(help.replace('ENDINGS', endings.map(({ name }) => name).join(', ')))
    return 0
  }
  const chosen = options.ending?.map(endingNamed) ?? endings
  const known = readKnown(options.known)
  const adapterUrls = await urlsOf(options)
  for (const url of adapterUrls) await checkAdapter(url)
  const targets = await targetsOf(adapterUrls, options.kind)
  if (targets.length === 0) throw new UsageError(`The storage is of none of these kinds: ${options.kind}`)
  const replayCommand = (token: string): string =>
    ['npx holdfast-conformance', ...storageWords(options), '--replay', token].join(' ')
  if (options.replay !== undefined) {
    const row = await replay(options.replay, targets, replayCommand)
    say(row.outcome === 'held' ? `${row.storage} held: ${row.id} found nothing this time` : tellFailure(row))
    return isBad(row) ? 1 : 0
  }

  const rows: Row[] = []
  const onRow = (found: Row): void => {
    const row = withKnown(found, known)
    rows.push(row)
    // There are many cases, and one that held says nothing.
    if (row.outcome !== 'held' || Object.keys(row.counts).length > 0) say(rowLine(row))
    if (!isBad(row)) return
    const same = rows.find((other) => other !== row && isSameFailure(other, row))
    say(same === undefined ? `\n${tellFailure(row)}\n` : `           the same as ${same.id}`)
  }
  const onFound = (id: string): void => say(`found      something by ${id}. Looking for the shortest history`)
  const runOptions = { seed: options.seed, seconds: options.seconds, replayCommand, onFound, onRow }
  await Promise.all([
    run(targets, chosen, runOptions),
    options.ending === undefined && runCases(targets, runOptions),
  ])
  const host = hostOf(options)
  for (const [name, write] of Object.entries(writers)) {
    const file = options[name as keyof typeof writers]
    if (file !== undefined) writeFileSync(file, write(rows, host))
  }
  say(
    `\n${summarizeModes(
      rows,
      chosen.map(({ name }) => name),
    ).join('\n')}`,
  )
  say(`\n${sum(rows, host)}`)
  return exitCodeOf(rows, options)
}

const isSameFailure = (a: Row, b: Row): boolean =>
  a.storage === b.storage && b.failure !== undefined && a.failure?.finding.text === b.failure.finding.text

/** What was asked for by name has to be tried. Otherwise it is enough that something was. */
function exitCodeOf(rows: readonly Row[], { ending }: Options): number {
  if (rows.some(isBad)) return 1
  const isTried = ({ outcome }: Row): boolean => outcome !== 'not tried'
  return (ending === undefined ? rows.some(isTried) : rows.every(isTried)) ? 0 : 3
}

async function urlsOf({ adapter, command }: Options): Promise<string[]> {
  if (command !== undefined) return [await commandUrl(command)]
  if (adapter !== undefined) return [new URL(adapter, pathToFileURL(`${process.cwd()}/`)).href]
  return ['log', 'file-state-machine'].map((name) => new URL(`../stores/${name}.js`, import.meta.url).href)
}

function storageWords({ adapter, command }: Options): string[] {
  if (command !== undefined) return ['--command', `'${command}'`]
  return adapter === undefined ? [] : [adapter]
}

function endingNamed(name: string): Ending {
  const found = endings.find((one) => one.name === name)
  if (found !== undefined) return found
  throw new UsageError(
    `There is no ending "${name}": it is one of ${endings.map((one) => one.name).join(', ')}`,
  )
}

const hostOf = ({ seed }: Options): Host => ({
  ...{ seed: String(seed), node: process.version, cores: String(availableParallelism()) },
  system: `${process.platform} ${release()} ${process.arch}`,
})

try {
  // An adapter may leave timers and handles behind.
  process.exit(await main(process.argv.slice(2)))
} catch (error) {
  const isUsage = error instanceof UsageError || error instanceof AdapterError
  process.stderr.write(`${isUsage ? (error as Error).message : String((error as Error).stack)}\n`)
  process.exit(isUsage ? 2 : 70)
}
