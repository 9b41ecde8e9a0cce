/** `holdfast copy`: takes a log over from LMDB into files of its own, or back. The old one must not be used any more. */

import { LogLockedError } from '../base/index.ts'
import { findOwner, Path } from '../files/index.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { withProgress } from './progress.ts'
import { withStaging } from './staging.ts'
import { findStores } from './stores/find-stores.ts'
import { createLog, LogOnDisk, lmdbCreator } from './stores/log-store.ts'
import { UsageError } from './usage-error.ts'
import { writeLines } from './write-lines.ts'

/**
 * `lmdb`: into an LMDB environment.
 * @throws {CorruptionError} not all of it can be read: nothing is copied
 * @throws {LogLockedError} it is open: what is written from now on would be missing
 */
export async function copy(
  from: string,
  to: string,
  { log: name, lmdb = false }: { readonly log?: string | undefined; readonly lmdb?: boolean | undefined },
): Promise<ExitCode> {
  const source = new Path(from)
  const owner = findOwner(source)
  if (owner !== undefined) throw new LogLockedError(from, owner)
  const place = (await findStores(source, name)).places.find(({ relativePath }) => relativePath === '.')
  const store = await place?.open()
  if (!(store instanceof LogOnDisk)) throw new UsageError(`No log is in ${from}`)
  const create = lmdb ? await lmdbCreator(place?.log ?? 'log') : createLog
  try {
    await withProgress((progress) =>
      withStaging(source, new Path(to), async (staging) => {
        progress.begin(`Copying ${from}`, store.workUnits)
        const [defect] = [...store.damage, ...(await store.copyTo(staging, progress, { create }))]
        if (defect !== undefined) throw defect
      }),
    )
    await writeLines([
      `Copied ${store.workUnits} entries of ${from} to ${to}: from ${store.view.firstIndex} to before ${store.view.nextIndex}.`,
      `Do not use ${from} any more: only one of the two copies may run.`,
    ])
    return exitCodes.fine
  } finally {
    store.close()
  }
}
