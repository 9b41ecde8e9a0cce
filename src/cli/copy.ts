/** `holdfast copy`: migrates a log between the LMDB and journal backends. */

import { LogLockedError } from '../base/index.ts'
import { findOwner, Path } from '../files/index.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { withProgress } from './progress.ts'
import { withStaging } from './staging.ts'
import { findStores } from './stores/find-stores.ts'
import { createLog, LogOnDisk, lmdbCreator } from './stores/log-store.ts'
import { CliUsageError } from './usage-error.ts'
import { writeLines } from './write-lines.ts'

/**
 * Copies a log into a journal, or into an LMDB environment if `lmdb` is set. The source must not be used
 * afterwards.
 *
 * @throws {CorruptionError} If any part of the log is unreadable. Nothing is copied.
 * @throws {LogLockedError} If the log is open, because the copy would miss later writes.
 */
export async function copy(
  from: string,
  to: string,
  { log: name, lmdb = false }: { readonly log?: string | undefined; readonly lmdb?: boolean | undefined },
): Promise<ExitCode> {
  const source = new Path(from)
  const owner = findOwner(source)
  if (owner !== undefined) throw new LogLockedError(from, owner)
  const { locations } = await findStores(source, name)
  const location = locations.find(({ relativePath }) => relativePath === '.')
  const store = await location?.open()
  if (!(store instanceof LogOnDisk)) throw new CliUsageError(`No log found in ${from}`)
  const create = lmdb ? await lmdbCreator(location?.log ?? 'log') : createLog
  try {
    await withProgress((progress) =>
      withStaging(source, new Path(to), async (staging) => {
        progress.begin(`Copying ${from}`, store.workUnits)
        const [error] = [...store.openErrors, ...(await store.copyTo(staging, progress, { create }))]
        if (error !== undefined) throw error
      }),
    )
    await writeLines([
      `Copied ${store.workUnits} entries from ${from} to ${to} (first index ${store.view.firstIndex}, next index ${store.view.nextIndex}).`,
      ...locations
        .filter(({ relativePath }) => relativePath !== '.')
        .map(
          ({ relativePath }) => `Not copied: ${relativePath}. Move it to ${to} before you start the node.`,
        ),
      `Do not use the log in ${from} again: only one of the two copies may run.`,
    ])
    return exitCodes.success
  } finally {
    store.close()
  }
}
