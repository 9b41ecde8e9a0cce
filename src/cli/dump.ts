/** `holdfast dump`: prints the contents of a store, one item per line. */

import { join } from 'node:path'
import { Path } from '../base/files/index.ts'
import { decodeCommand } from '../state/kv/index.ts'
import { type Decoder, loadDecoder } from './decoder.ts'
import { CliUsageError } from './errors.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { formatInline, toJson } from './format.ts'
import type { InspectOptions } from './inspect.ts'
import { writeAsLines, writeError } from './output.ts'
import { noProgress } from './progress.ts'
import { BadSectors } from './stores/bad-sectors.ts'
import { DirectoryViews } from './stores/directory-views.ts'
import { findStores, type StoreLocation } from './stores/find-stores.ts'
import {
  type IndexRange,
  type IntegrityError,
  type Item,
  isIntegrityError,
  type Store,
  tryReadAsync,
} from './stores/store.ts'

/**
 * Prints every readable item, also beyond corruption, and a line for each gap. Returns exit code 1 if there is one.
 * Warns of the other data in `directory`, so that nobody takes the output for a copy of the node.
 *
 * @throws {CliUsageError} If `directory` and `options.log` do not identify one store, or the logs of one directory.
 */
export async function dump(directory: string, options: InspectOptions & IndexRange): Promise<ExitCode> {
  const decode = await loadDecoder(options.decode)
  let hasErrors = false
  const omissions: string[] = []
  const items = readItems(new Path(directory), options, (text) => omissions.push(text))
  await writeAsLines(items, (item) => {
    hasErrors ||= isIntegrityError(item)
    const value = toJson(item, decode)
    return options.json ? JSON.stringify(value) : formatInline(value, '  ')
  })
  for (const omission of omissions) writeError(`warning: the output leaves out ${omission}`)
  if (!hasErrors) return exitCodes.success
  writeError('some data is unreadable; run the command "verify" for details')
  return exitCodes.checkFailed
}

/**
 * Yields the content of each selected store in order, with an error in the place of each gap, and then the store's
 * other errors. If the logs of a directory are read together, each item has the name of its log.
 *
 * @param onOmission Receives a description of each kind of data that is found but not read.
 */
export async function* readItems(
  root: Path,
  { log, extension, from, to }: InspectOptions & IndexRange = {},
  onOmission?: (description: string) => void,
): AsyncGenerator<Item | IntegrityError> {
  const badSectors = new BadSectors(root)
  const views = new DirectoryViews()
  try {
    const locations = findStores(badSectors.root, views, { log, extension })
    const states = new Set(
      locations.filter(({ role }) => role === 'state').map(({ relativePath }) => relativePath),
    )
    const selected = selectStores(root, locations)
    for (const omission of describeOmissions(locations, selected, views)) onOmission?.(omission)
    const range = from === undefined && to === undefined ? undefined : { from, to }
    for (const location of selected) {
      const { relativePath, groupPath, open } = location
      // An engine need not record the codec of its commands, but the key-value store has only one.
      const decoder = states.has(join(groupPath ?? relativePath, 'state')) ? decodeCommand : undefined
      const isOneOfMany = log === undefined && (groupPath !== undefined || selected.length > 1)
      // An unreadable log must not hide the ones after it.
      const store = await (isOneOfMany ? tryReadAsync(() => open(views)) : open(views))
      for await (const item of isIntegrityError(store) ? [store] : readStore(store, range, decoder))
        yield isOneOfMany && !isIntegrityError(item) ? { log: location.log, ...item } : item
    }
    yield* badSectors.errors()
  } finally {
    views.close()
  }
}

/** Closes `store` at the end. */
async function* readStore(
  store: Store,
  range: IndexRange | undefined,
  decoder: Decoder | undefined,
): AsyncGenerator<Item | IntegrityError> {
  try {
    for await (const item of store.items(noProgress, range))
      if (isIntegrityError(item) || !('parts' in item)) yield item
      else yield* splitItem(item, decoder)
    if (range === undefined) yield* store.metadata?.() ?? []
    yield* store.openErrors
  } finally {
    store.close()
  }
}

/** Returns one store, or the logs of one shared journal or LMDB environment. */
function selectStores(directory: Path, locations: readonly StoreLocation[]): StoreLocation[] {
  const topLevel = locations.filter((location) => location.relativePath === '.')
  const selected =
    topLevel.length > 0 ? topLevel : locations.filter(({ role, log }) => role === 'log' || log === undefined)
  const directories = new Set(selected.map((location) => location.directory.absolute))
  if (selected.length === 1 || (directories.size === 1 && selected.every(({ role }) => role === 'log')))
    return selected
  throw new CliUsageError(
    `Found several stores in ${directory}. Specify one of: ${[...directories].join(', ')}`,
  )
}

/** Describes the data at `locations` that a dump of `selected` lacks, and how to get it. */
function* describeOmissions(
  locations: readonly StoreLocation[],
  selected: readonly StoreLocation[],
  views: DirectoryViews,
): Generator<string> {
  const isSelected = new Set(selected)
  const others = locations.filter((location) => !isSelected.has(location))
  const directoriesOf = (stores: readonly StoreLocation[], role: StoreLocation['role']): string[] => [
    ...new Set(stores.filter((store) => store.role === role).map(({ directory }) => directory.absolute)),
  ]
  const [logs, states] = [directoriesOf(others, 'log'), directoriesOf(others, 'state')]
  // Even a selected snapshot store is only listed.
  const snapshots = directoriesOf(locations, 'snapshots')
  const advice = (directories: readonly string[]): string =>
    directories.length === 1
      ? 'Run "dump" on that directory too'
      : 'Run "dump" on each of these directories, which "inspect" lists'
  if (logs.length > 0) yield `the logs in ${formatList(logs)}. ${advice(logs)}`
  if (states.length > 0) yield `the keys in ${formatList(states)}. ${advice(states)}`
  if (snapshots.length > 0)
    yield `the content of the snapshots in ${formatList(snapshots)}. To keep it, copy their files`

  const logInLmdb = selected.find(
    ({ role, log, groupPath }) => role === 'log' && log !== undefined && groupPath === undefined,
  )
  if (logInLmdb === undefined) return
  const databases = views.ofLmdb(logInLmdb.directory).catalog.names(({ kind }) => kind === 'application')
  if (databases.length > 0)
    yield `the LMDB databases that are not logs: ${formatList(databases.map((name) => JSON.stringify(name)))}. Export them with your application`
}

/** A shared journal can have thousands of groups, so this names only the first few. */
function formatList(names: readonly string[]): string {
  const shown = names.slice(0, 3)
  return shown.join(', ') + (names.length > shown.length ? ` and ${names.length - shown.length} more` : '')
}

/** @param decoder Decodes the commands in an entry. */
function splitItem({ parts, ...common }: Item, decoder: Decoder | undefined): Item[] {
  return parts?.map((part) => ({ ...common, ...part, decoder })) ?? [common]
}
