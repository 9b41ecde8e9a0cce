/** The modes and owners of files. They are not part of the crash model: a change is durable at once. */
import fs from 'node:fs'
import type { DiskState, Inode } from 'holdfast/internal/disk'

export interface Permissions {
  readonly mode: number
  readonly uid: number
  readonly gid: number
}

/** The calls that change the permissions of an existing file. */
export const permissionCalls: readonly string[] = [
  'chmod',
  'fchmod',
  'fchmodat',
  'fchmodat2',
  'chown',
  'fchown',
  'lchown',
  'fchownat',
]

/** Returns what a successful call from {@link permissionCalls} changes. */
export function parsePermissionChange(name: string, args: readonly string[]): Partial<Permissions> {
  const [first = '', second = ''] = args.slice(/at2?$/.test(name) ? 2 : 1)
  if (name.includes('chmod')) return { mode: Number.parseInt(first, 8) }
  return {
    ...(Number(first) >= 0 && { uid: Number(first) }),
    ...(Number(second) >= 0 && { gid: Number(second) }),
  }
}

export class PermissionHistory {
  /** The versions for each file, with the disk's change count from which they apply. */
  readonly #versions = new Map<Inode, (Permissions & { readonly from: number })[]>()

  /** Changes the permissions of a file in `disk` and all later states. */
  set(disk: DiskState, node: Inode, { mode, uid, gid }: Permissions): void {
    const versions = this.#versions.get(node) ?? []
    versions.push({ mode: mode & 0o7777, uid, gid, from: disk.changeCount })
    this.#versions.set(node, versions)
  }

  get(disk: DiskState, node: Inode): Permissions | undefined {
    return this.#versions.get(node)?.findLast(({ from }) => from <= disk.changeCount)
  }
}

/** Makes only the necessary changes, because changing the owner needs privileges. */
export function applyPermissions(path: string, { mode, uid, gid }: Permissions): void {
  const stats = fs.lstatSync(path)
  if (stats.uid !== uid || stats.gid !== gid) fs.lchownSync(path, uid, gid)
  if (!stats.isSymbolicLink() && (stats.mode & 0o7777) !== mode) fs.chmodSync(path, mode)
}
