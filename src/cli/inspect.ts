/** `holdfast inspect`: summarizes the stores in a directory, even while their owner is running. */
import { join } from 'node:path'
import { findOwner, Path } from '../base/files/index.ts'
import { formatLockOwner, type LockOwner } from '../base/index.ts'
import { loadDecoder } from './decoder.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { formatFields, toJson } from './format.ts'
import { writeJson, writeLines } from './output.ts'
import { withProgress } from './progress.ts'
import { type DirectoryViews, withDirectoryViews } from './stores/directory-views.ts'
import { type FindOptions, findStores, type StoreLocation } from './stores/find-stores.ts'
import { isIntegrityError, type ReportFields, tryReadAsync } from './stores/store.ts'

export interface InspectOptions extends FindOptions {
  readonly json?: boolean | undefined
  /** The path of a module that decodes payloads. */
  readonly decode?: string | undefined
}

/**
 * Prints a summary of each store, and returns exit code 1 if it encounters corruption.
 *
 * @throws {CliUsageError} If `directory` contains no store.
 */
export async function inspect(directory: string, options: InspectOptions): Promise<ExitCode> {
  const decode = await loadDecoder(options.decode)
  const reports = (await inspectFile(directory, options)) ?? (await inspectStores(directory, options))
  if (options.json) await writeJson({ directory, stores: toJson(reports, decode) })
  else
    await writeLines(
      reports.flatMap((store) => [formatTitle(store), ...formatFields(toJson(store.summary, decode)), '']),
    )
  return reports.some(isCorrupt) ? exitCodes.checkFailed : exitCodes.success
}

interface StoreReport extends Pick<StoreLocation, 'log'> {
  readonly directory: string
  readonly kind: string
  readonly owner: LockOwner | undefined
  readonly summary: ReportFields
  readonly isFile?: true
}

/** Returns `undefined` unless `path` is a file, such as a backup, and the extension can read files. */
async function inspectFile(path: string, { extension }: InspectOptions): Promise<StoreReport[] | undefined> {
  const file = new Path(path)
  if (file.stat()?.kind !== 'file') return undefined
  const check = await withProgress(async (progress) =>
    extension?.verifyFile?.(file.absolute, file.fileSystem, progress),
  )
  if (check === undefined) return undefined
  const summary = { corruption: check.errors[0], ...check.position, bytes: check.bytes }
  return [{ directory: path, kind: check.kind, owner: undefined, summary, isFile: true }]
}

function inspectStores(directory: string, options: InspectOptions): Promise<StoreReport[]> {
  return withDirectoryViews(async (views) => {
    const reports: StoreReport[] = []
    for (const location of findStores(new Path(directory), views, options))
      reports.push(await inspectStore(directory, location, views))
    return reports
  })
}

async function inspectStore(
  root: string,
  { directory, relativePath, log, open }: StoreLocation,
  views: DirectoryViews,
): Promise<StoreReport> {
  const location = {
    directory: join(root, relativePath),
    log,
    owner: findOwner(directory),
  }
  const store = await tryReadAsync(() => open(views))
  if (isIntegrityError(store)) return { ...location, kind: 'store', summary: { corruption: store } }
  const {
    kind,
    openErrors: [corruption],
  } = store
  const summary = store.summary()
  store.close()
  return { ...location, kind, summary: corruption === undefined ? summary : { corruption, ...summary } }
}

function isCorrupt({ summary }: StoreReport): boolean {
  return Object.values(summary).some(isIntegrityError)
}

function formatTitle({ directory, log, kind, owner, isFile }: StoreReport): string {
  const title = `${directory}${log === undefined ? '' : `, log ${JSON.stringify(log)}`}: ${kind}`
  // A snapshot store has no lock of its own: it belongs to the owner of the log.
  if (isFile || kind === 'snapshots') return title
  return owner === undefined
    ? `${title}, not open`
    : `${title}, open in ${formatLockOwner(owner).slice(0, -1)}`
}
