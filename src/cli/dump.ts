/** `holdfast dump`: prints the contents of a store, one item per line. */

import { Path } from '../base/files/index.ts'
import { loadDecoder } from './decoder.ts'
import { CliUsageError } from './errors.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { formatInline, toJson } from './format.ts'
import type { InspectOptions } from './inspect.ts'
import { noProgress } from './progress.ts'
import { BadSectors } from './stores/bad-sectors.ts'
import { findStores, type StoreLocation } from './stores/find-stores.ts'
import { LmdbViews } from './stores/lmdb-views.ts'
import {
  type IndexRange,
  type IntegrityError,
  type Item,
  isIntegrityError,
  type Store,
} from './stores/store.ts'
import { writeLines } from './write-lines.ts'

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
  process.stderr.write('holdfast: some data is unreadable; run "holdfast verify" for details\n')
  return exitCodes.checkFailed
}

/** Yields the content in order, with an error in the place of each gap. Then yields the store's other errors. */
export async function* readItems(
  root: Path,
  { log, from, to }: InspectOptions & IndexRange = {},
): AsyncGenerator<Item | IntegrityError> {
  const badSectors = new BadSectors(root)
  const views = new LmdbViews()
  let store: Store | undefined
  try {
    store = await selectStore(root, findStores(badSectors.root, views, log)).open(views)
    const range = from === undefined && to === undefined ? undefined : { from, to }
    for await (const item of store.items(noProgress, range))
      yield* isIntegrityError(item) ? [item] : splitItem(item)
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

function splitItem({ parts = [{}], ...common }: Item): Item[] {
  return parts.map((part) => ({ ...common, ...part }))
}
