/** Cuts the power of real file systems, through `real-crashes.py`. */
import { execFile, spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { posix } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { inflateSync } from 'node:zlib'
import { Content, Directory, DiskState, type Inode, rootInode } from '../../src/disk/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { canMount } from '../support/tmpfs.ts'

export const fileSystemTypes = ['ext4', 'xfs', 'btrfs'] as const
export type FileSystemType = (typeof fileSystemTypes)[number]

/** The content of each path, deflated and in base64. `null` is a directory. */
type Files = Readonly<Record<string, string | null>>

/** What the kernel recovered after a power failure during, or just after, the operation at `step`. */
export interface Crash {
  readonly step: number
  readonly hasReturned: boolean
  /** How much the commands of `run` operations had printed, unless the operation has returned. */
  readonly outputBytes?: number
  readonly files: Files
}

/** Checks the privileges and the kernel. A missing `mkfs` is no reason to skip a test. */
export function canCrash(type: FileSystemType): boolean {
  if (!canMount() || !existsSync('/dev/fuse') || !existsSync('/dev/loop-control')) return false
  return (
    readFileSync('/proc/filesystems', 'utf8').includes(`\t${type}\n`) ||
    spawnSync('modprobe', [type]).status === 0
  )
}

/** Runs each sequence of operations in a new directory. Returns its distinct crashes. */
export async function crashFileSystem(
  type: FileSystemType,
  sequences: readonly (readonly object[])[],
  mountOptions = 'defaults',
): Promise<{ crashes: Crash[][]; output: Buffer }> {
  const script = fileURLToPath(new URL('real-crashes.py', import.meta.url))
  const args = ['--mount', 'python3', script, temporaryDirectory(), type, mountOptions]
  const run = promisify(execFile)('unshare', args, { maxBuffer: 2 ** 29 })
  run.child.stdin?.end(JSON.stringify(sequences))
  const lines = (await run).stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  const output = Buffer.from(lines.pop())
  const distinct = (crashes: Crash[]) => [
    ...new Map(crashes.map((crash) => [JSON.stringify(crash), crash])).values(),
  ]
  return { crashes: lines.map(distinct), output }
}

export function find(disk: DiskState, path: string): Inode | undefined {
  return path === '.' ? rootInode : Array.from(disk.paths()).find((entry) => entry.path === path)?.node
}

export function toDisk(files: Files): DiskState {
  let disk = DiskState.empty()
  for (const [path, packed] of Object.entries(files).sort(([a], [b]) => (a < b ? -1 : 1))) {
    const bytes = packed && inflateSync(Buffer.from(packed, 'base64'))
    const state = bytes ? new Content(bytes.length).write(0, bytes) : new Directory()
    disk = disk.create(find(disk, posix.dirname(path)) as Inode, posix.basename(path), state)
  }
  return disk
}
