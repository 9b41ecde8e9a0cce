/** The directory and file system checks of `holdfast doctor`. */

import { accessSync, constants, existsSync, readdirSync, statfsSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { formatLockOwner } from '../base/index.ts'
import { findOwner, Path } from '../files/index.ts'
import { CliUsageError } from './errors.ts'
import { findStores, type StoreLocation } from './stores/find-stores.ts'
import { isIntegrityError, tryReadAsync } from './stores/store.ts'

/** The result of one check. */
export interface Diagnosis {
  readonly subject: string
  readonly outcome: 'ok' | 'warn' | 'fail'
  readonly message: string
}

/** Returns the absolute path of `directory` if it exists, or else of its nearest existing ancestor. */
export function nearestExistingPath(directory: string): string {
  const path = resolve(directory)
  return existsSync(path) ? path : nearestExistingPath(dirname(path))
}

export async function diagnoseDirectory(directory: string): Promise<Diagnosis[]> {
  const subject = 'directory'
  const stats = statSync(directory, { throwIfNoEntry: false })
  if (stats === undefined) {
    const message = `${directory} does not exist: checking ${nearestExistingPath(directory)} instead`
    return [{ subject, outcome: 'warn', message }]
  }
  if (!stats.isDirectory())
    return [{ subject, outcome: 'fail', message: `${directory} is a file: specify a directory` }]
  return [...diagnoseAccess(directory, stats.uid), ...(await diagnoseStores(directory))]
}

/** Reports the first file that the node may be unable to write, such as one left by a command run as root. */
function diagnoseAccess(directory: string, uid: number): Diagnosis[] {
  for (const name of readdirSync(directory)) {
    const path = join(directory, name)
    const owner = statSync(path, { throwIfNoEntry: false })?.uid
    const message =
      owner === undefined || owner === uid
        ? findAccessProblem(path)
        : `belongs to user ${owner}, but its directory belongs to user ${uid}: fix this with chown -R`
    if (message !== undefined) return [{ subject: 'access', outcome: 'fail', message: `${path} ${message}` }]
  }
  return []
}

function findAccessProblem(path: string): string | undefined {
  try {
    accessSync(path, constants.R_OK | constants.W_OK)
    return undefined
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT') return undefined
    return code === 'EROFS'
      ? 'is on a read-only file system: check the mount options and the kernel log'
      : "is not writable by this user: run this command under the node's account"
  }
}

async function diagnoseStores(directory: string): Promise<Diagnosis[]> {
  try {
    const diagnoses: Diagnosis[] = []
    for (const location of (await findStores(new Path(directory))).locations)
      diagnoses.push(await diagnoseStore(location))
    return diagnoses
  } catch (error) {
    if (!(error instanceof CliUsageError)) throw error
    return [{ subject: 'store', outcome: 'ok', message: `${directory} does not contain a store yet` }]
  }
}

async function diagnoseStore({ directory, open }: StoreLocation): Promise<Diagnosis> {
  const store = await tryReadAsync(open)
  if (isIntegrityError(store)) return { subject: 'store', outcome: 'fail', message: store.message }
  const [error] = store.openErrors
  store.close()
  if (error !== undefined) return { subject: 'store', outcome: 'fail', message: error.message }
  const owner = findOwner(directory)
  const ownership = owner === undefined ? '' : `, open in ${formatLockOwner(owner).slice(0, -1)}`
  return {
    subject: 'store',
    outcome: 'ok',
    message: `${directory} contains ${store.kind}${ownership}; run "holdfast verify" for a full check`,
  }
}

/** Known file systems, keyed by the `f_type` magic number of statfs(2). */
const fileSystems: Readonly<Record<number, { readonly name: string; readonly warning?: string }>> = {
  61267: { name: 'ext4' },
  1481003842: { name: 'xfs' },
  2435016766: {
    name: 'btrfs',
    warning: 'copy-on-write makes even votes fail on a full disk; run `chattr +C` on the empty directory',
  },
  801189825: {
    name: 'zfs',
    warning: 'copy-on-write makes even votes fail on a full disk; set a quota that leaves free space',
  },
  4076150800: { name: 'f2fs' },
  16914836: { name: 'tmpfs', warning: 'data is kept in memory and lost on reboot' },
  2035054128: { name: 'overlayfs', warning: 'data is lost with the container; put the store on a volume' },
  26985: { name: 'nfs', warning: 'a store needs the locking and fsync guarantees of a local disk' },
  4283649346: { name: 'cifs', warning: 'a store needs the locking and fsync guarantees of a local disk' },
  4266872130: { name: 'smb2', warning: 'a store needs the locking and fsync guarantees of a local disk' },
  1702057286: { name: 'fuse', warning: 'fsync guarantees depend on the FUSE driver' },
}

/** The free space needed for several segments and the reserve file. */
const minFreeBytes = 64 * 1024 * 1024

export function diagnoseFileSystem(location: string): Diagnosis {
  const { type } = statfsSync(location)
  const { name, warning } = fileSystems[type] ?? { name: `type 0x${type.toString(16)}` }
  const free = new Path(location).space().freeBytes
  const message = `${name}, ${Number.isFinite(free) ? `${(free / 1e9).toFixed(1)} GB free` : 'size unknown'}`
  const isFull = free < minFreeBytes
  const problem = warning ?? (isFull ? 'new entries will soon be rejected' : undefined)
  return problem === undefined
    ? { subject: 'file system', outcome: 'ok', message }
    : { subject: 'file system', outcome: 'warn', message: `${message}: ${problem}` }
}
