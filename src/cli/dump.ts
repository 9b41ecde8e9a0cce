/** `holdfast dump`: prints the contents of a store, one item per line. */

import { Path } from '../base/files/index.ts'
import { loadDecoder } from './decoder.ts'
import { CliUsageError } from './errors.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { formatInline, toJson } from './format.ts'
import type { InspectOptions } from './inspect.ts'
import { noProgress } from './progress.ts'
import { findStores } from './stores/find-stores.ts'
import { type LmdbViews, withLmdbViews } from './stores/lmdb-views.ts'
import { type IndexRange, type Item, isIntegrityError } from './stores/store.ts'
import { writeLines } from './write-lines.ts'

/**
 * Prints every readable item, and returns exit code 1 if any is unreadable.
 *
 * @throws {CliUsageError} If `directory` and `options.log` do not identify exactly one store.
 */
export function dump(directory: string, options: InspectOptions & IndexRange): Promise<ExitCode> {
  return withLmdbViews((views) => dumpStore(directory, options, views))
}

async function dumpStore(
  directory: string,
  options: InspectOptions & IndexRange,
  views: LmdbViews,
): Promise<ExitCode> {
  const { log, json, from, to } = options
  const decode = await loadDecoder(options.decode)
  const { locations } = findStores(new Path(directory), views, log)
  const topLevel = locations.filter((location) => location.relativePath === '.')
  const [location, other] = topLevel.length > 0 ? topLevel : locations
  if (location === undefined || other !== undefined) {
    const names = locations.map((candidate) =>
      candidate.log === undefined ? candidate.directory : `--log ${candidate.log}`,
    )
    throw new CliUsageError(`Found several stores in ${directory}. Specify one of: ${names.join(', ')}`)
  }
  const store = await location.open(views)
  let hasErrors = false
  const formatItem = (item: unknown): string => {
    if (isIntegrityError(item)) hasErrors = true
    const value = toJson(item, decode)
    return json ? JSON.stringify(value) : formatInline(value, '  ')
  }
  const lines = async function* (): AsyncIterable<string> {
    const range = from === undefined && to === undefined ? undefined : { from, to }
    for await (const item of store.items(noProgress, range))
      yield* (isIntegrityError(item) ? [item] : splitItem(item)).map(formatItem)
    yield* store.openErrors.map(formatItem)
  }
  await writeLines(lines())
  store.close()
  if (!hasErrors) return exitCodes.success
  process.stderr.write('holdfast: some data is unreadable; run "holdfast verify" for details\n')
  return exitCodes.checkFailed
}

function splitItem({ parts = [{}], ...common }: Item): Item[] {
  return parts.map((part) => ({ ...common, ...part }))
}
