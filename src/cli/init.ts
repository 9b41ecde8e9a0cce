/**
 * `holdfast init`: creates the store of a new node. The application then never needs `create: true`, so a
 * missing volume causes an error instead of an empty store.
 */
import { statfsSync } from 'node:fs'
import { findStoreKinds, Path } from '../base/files/index.ts'
import { openLog, SharedJournal } from '../storage/log/index.ts'
import { CliUsageError } from './errors.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { writeError, writeLines } from './output.ts'

const remoteWarning =
  'is on a network file system. A store needs the locking and fsync guarantees of a local disk'

/** Keyed by the `f_type` magic number of Linux's statfs(2). */
const fileSystemWarnings: ReadonlyMap<number, string> = new Map([
  [0x9123683e, 'is on btrfs, where even votes fail on a full disk. Use a new directory with `chattr +C`'],
  [0x2fc12fc1, 'is on ZFS, where even votes fail on a full disk. Set a quota that leaves free space'],
  [0x01021994, 'is on tmpfs, so its data is lost on reboot. Put the store on a disk'],
  [0x794c7630, 'is on overlayfs, so its data is lost with the container. Put the store on a volume'],
  [0x65735546, 'is on FUSE. Check that the driver implements fsync'],
  [0x6969, remoteWarning], // NFS
  [0xff534d42, remoteWarning], // CIFS
  [0xfe534d42, remoteWarning], // SMB2
])

/** The free space needed for several segments and the reserve file. */
const minFreeBytes = 64 * 1024 * 1024

export async function init(
  directory: string,
  { shared = false }: { readonly shared?: boolean } = {},
): Promise<ExitCode> {
  if (findStoreKinds(new Path(directory)).length > 0)
    throw new CliUsageError(`${directory} already contains a store: nothing was changed`)
  const store = shared
    ? SharedJournal.open(directory, { create: true })
    : openLog(directory, { create: true })
  store.close()
  await writeLines([`Created an empty store in ${directory}. Run this command only once per node.`])
  const warning = findFileSystemWarning(directory)
  if (warning !== undefined) writeError(`warning: ${directory} ${warning}`)
  return exitCodes.success
}

function findFileSystemWarning(directory: string): string | undefined {
  const warning = fileSystemWarnings.get(statfsSync(directory).type)
  const { freeBytes } = new Path(directory).space()
  if (warning !== undefined || freeBytes >= minFreeBytes) return warning
  return `has only ${freeBytes} bytes free, so new entries will soon be rejected. Free some space`
}
