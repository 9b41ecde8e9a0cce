/** `holdfast dump`: prints the contents of a store, one item per line. */

import { join } from 'node:path'
import { Path } from '../base/files/index.ts'
import { decodeCommand } from '../state/kv/index.ts'
import { type Decoder, loadDecoder } from './decoder.ts'
import { CliUsageError } from './errors.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { formatInline, toJson } from './format.ts'
import type { InspectOptions } from './inspect.ts'
import { writeError, writeLines } from './output.ts'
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
} from './stores/store.ts'

/**
 * Prints every readable item, also beyond corruption, and a line for each gap. Returns exit code 1 if there is one.
 *
 * @throws {CliUsageError} If `directory` and `options.log` do not identify exactly one store.
 */
export async function dump(directory: string, options: InspectOptions & IndexRange): Promise<ExitCode> {
  const decode = await loadDecoder(options.decode)
  let hasErrors = false
  async function* lines(): AsyncIterable<string> {
    for await (const item of readItems(new Path(directory), options)) {
      hasErrors ||= isIntegrityError(item)
      const value = toJson(item, decode)
      yield options.json ? JSON.stringify(value) : formatInline(value, '  ')
    }
  }
  await writeLines(lines())
  if (!hasErrors) return exitCodes.success
  writeError('some data is unreadable; run the command "verify" for details')
  return exitCodes.checkFailed
}

/** Yields the content in order, with an error in the place of each gap. Then yields the store's other errors. */
export async function* readItems(
  root: Path,
  { log, extension, from, to }: InspectOptions & IndexRange = {},
): AsyncGenerator<Item | IntegrityError> {
  const badSectors = new BadSectors(root)
  const views = new DirectoryViews()
  let store: Store | undefined
  try {
    const locations = findStores(badSectors.root, views, { log, extension })
    const location = selectStore(root, locations)
    store = await location.open(views)
    // An engine need not record the codec of its commands, but the key-value store has only one.
    const decoder = hasKeyValueState(location, locations) ? decodeCommand : undefined
    const range = from === undefined && to === undefined ? undefined : { from, to }
    for await (const item of store.items(noProgress, range))
      yield* isIntegrityError(item) ? [item] : splitItem(item, decoder)
    if (range === undefined) yield* store.metadata?.() ?? []
    yield* [...store.openErrors, ...badSectors.errors()]
  } finally {
    store?.close()
    views.close()
  }
}

function selectStore(directory: Path, locations: readonly StoreLocation[]): StoreLocation {
  const topLevel = locations.filter((location) => location.relativePath === '.')
  const [location, other] = topLevel.length > 0 ? topLevel : locations
  if (location === undefined || other !== undefined) {
    const names = locations.map((candidate) =>
      candidate.log === undefined ? candidate.directory : `--log ${candidate.log}`,
    )
    throw new CliUsageError(`Found several stores in ${directory}. Specify one of: ${names.join(', ')}`)
  }
  return location
}

function hasKeyValueState({ relativePath }: StoreLocation, locations: readonly StoreLocation[]): boolean {
  return locations.some(
    (other) => other.role === 'state' && other.relativePath === join(relativePath, 'state'),
  )
}

/** @param decoder Decodes the commands in an entry. */
function splitItem({ parts, ...common }: Item, decoder: Decoder | undefined): Item[] {
  return parts?.map((part) => ({ ...common, ...part, decoder })) ?? [common]
}
