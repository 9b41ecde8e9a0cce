/** What `holdfast doctor` says of the directory that it is given. */

import { accessSync, constants, existsSync, readdirSync, statfsSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { describeOwner } from '../base/index.ts'
import { findOwner, Path } from '../files/index.ts'
import { findStores, type StorePlace } from './stores/find-stores.ts'
import { isDefect, laterOrDefect } from './stores/store.ts'
import { UsageError } from './usage-error.ts'

/** What was looked at, and what is to be said of it. */
export interface Diagnosis {
  readonly subject: string
  readonly outcome: 'ok' | 'warn' | 'bad'
  readonly says: string
}

/** `directory`, or what is there of its parents. */
export function existingPart(directory: string): string {
  const path = resolve(directory)
  return existsSync(path) ? path : existingPart(dirname(path))
}

export async function diagnoseDirectory(directory: string): Promise<Diagnosis[]> {
  const subject = 'directory'
  const found = statSync(directory, { throwIfNoEntry: false })
  if (found === undefined) {
    const says = `${directory} is not there yet: what follows is of ${existingPart(directory)}`
    return [{ subject, outcome: 'warn', says }]
  }
  if (!found.isDirectory())
    return [{ subject, outcome: 'bad', says: `${directory} is a file: give a directory` }]
  return [...diagnoseAccess(directory, found.uid), ...(await diagnoseStores(directory))]
}

/** A command that was once run as root leaves files that the node may not write to. */
function diagnoseAccess(directory: string, uid: number): Diagnosis[] {
  for (const name of readdirSync(directory)) {
    const path = join(directory, name)
    const owner = statSync(path, { throwIfNoEntry: false })?.uid
    const says =
      owner === undefined || owner === uid
        ? whyNotWritable(path)
        : `belongs to user ${owner}, and its directory to ${uid}: correct it with chown -R`
    if (says !== undefined) return [{ subject: 'access', outcome: 'bad', says: `${path} ${says}` }]
  }
  return []
}

function whyNotWritable(path: string): string | undefined {
  try {
    accessSync(path, constants.R_OK | constants.W_OK)
    return undefined
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT') return undefined
    return code === 'EROFS'
      ? 'is on a read-only file system: look why it is mounted so'
      : 'may not be written to by this user: run this as the user that the node runs as'
  }
}

async function diagnoseStores(directory: string): Promise<Diagnosis[]> {
  try {
    const diagnoses: Diagnosis[] = []
    for (const place of (await findStores(new Path(directory))).places)
      diagnoses.push(await diagnoseStore(place))
    return diagnoses
  } catch (error) {
    if (!(error instanceof UsageError)) throw error
    return [{ subject: 'store', outcome: 'ok', says: `${directory} has none yet` }]
  }
}

async function diagnoseStore({ directory, open }: StorePlace): Promise<Diagnosis> {
  const store = await laterOrDefect(open)
  const damage = isDefect(store) ? store : store.damage[0]
  if (damage !== undefined) return { subject: 'store', outcome: 'bad', says: damage.message }
  if (isDefect(store)) throw store
  store.close()
  const owner = findOwner(directory)
  const use = owner === undefined ? '' : `, open in ${describeOwner(owner).slice(0, -1)}`
  return {
    subject: 'store',
    outcome: 'ok',
    says: `${directory} has ${store.kind}${use}; "holdfast verify" reads all of it`,
  }
}

/** By the numbers of statfs(2). */
const fileSystems: Readonly<Record<number, { readonly name: string; readonly warning?: string }>> = {
  61267: { name: 'ext4' },
  1481003842: { name: 'xfs' },
  2435016766: {
    name: 'btrfs',
    warning: 'on a full disk even votes fail there; `chattr +C` on the empty directory prevents it',
  },
  801189825: {
    name: 'zfs',
    warning: 'on a full disk even votes fail there: set a quota that leaves some space',
  },
  4076150800: { name: 'f2fs' },
  16914836: { name: 'tmpfs', warning: 'it is memory: nothing on it outlives the machine' },
  2035054128: { name: 'overlayfs', warning: "it is a container's own layer: give the store a real volume" },
  26985: { name: 'nfs', warning: 'a store needs the locks and syncs of a local disk' },
  4283649346: { name: 'cifs', warning: 'a store needs the locks and syncs of a local disk' },
  4266872130: { name: 'smb2', warning: 'a store needs the locks and syncs of a local disk' },
  1702057286: { name: 'fuse', warning: 'what a sync means there is up to the program behind it' },
}

/** Enough for some segments and the reserve. */
const freeBytesWanted = 64 * 1024 * 1024

export function diagnoseFileSystem(place: string): Diagnosis {
  const { type } = statfsSync(place)
  const { name, warning } = fileSystems[type] ?? { name: `of type 0x${type.toString(16)}` }
  const free = new Path(place).space().freeBytes
  const says = `${name}, ${Number.isFinite(free) ? `${(free / 1e9).toFixed(1)} GB free` : 'size unknown'}`
  const isFull = free < freeBytesWanted
  const why = warning ?? (isFull ? 'new entries will soon be refused' : undefined)
  return why === undefined
    ? { subject: 'file system', outcome: 'ok', says }
    : { subject: 'file system', outcome: 'warn', says: `${says}: ${why}` }
}
