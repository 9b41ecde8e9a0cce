/** The changes to a disk, and what a power failure leaves of them. */

/** Identifies a file or directory independently of its names. */
export type Inode = number

/** The unit that a disk writes atomically. */
export const sectorBytes = 512

export type Mutation =
  /** `isTruncation` marks the zeros with which a truncation fills the rest of the last page. */
  | {
      readonly kind: 'data'
      readonly offset: number
      readonly bytes: Uint8Array
      readonly isTruncation?: true
    }
  /** `isExplicit` is false if a write extended the file, and true for a truncation or an allocation. */
  | { readonly kind: 'size'; readonly size: number; readonly isExplicit: boolean }
  /** Sets a directory entry, or removes it if `target` is `undefined`. */
  | {
      readonly kind: 'name'
      readonly name: string
      readonly target: Inode | undefined
      /** For the removal that ends a move between directories, the number of the change that adds the new name. */
      readonly linkNumber?: number
    }

/** The call that has made a change. */
export interface ChangeOrigin {
  /** What the call does, whichever system call an architecture uses for that. */
  readonly operation:
    | 'write'
    | 'resize'
    | 'creation'
    | 'mkdir'
    | 'symlink'
    | 'link'
    | 'rename'
    | 'unlink'
    | 'rmdir'
  readonly syscall: string
  readonly path: string
  /** The destination of a rename or a link. */
  readonly newPath?: string
  /** The bytes that a write was given. A change may hold only a part of them. */
  readonly range?: { readonly offset: number; readonly length: number }
  /** Whether the call had not returned yet. */
  readonly isInFlight?: true
}

/** The origin of the changes that no report shows. */
export const untraced: ChangeOrigin = { operation: 'write', syscall: '', path: '' }

/** A change that a power failure can undo. */
export type DiskChange = Mutation & {
  readonly node: Inode
  /** Position in call order. The two halves of an atomic rename share a number. */
  readonly number: number
  readonly origin: ChangeOrigin
  readonly isDurable: boolean
  /** Its flush failed. The kernel has marked the pages clean, so no later flush writes them. */
  readonly hasFailed: boolean
  /** The disk's change count when its flush failed. */
  readonly failedCount?: number
}

/**
 * The surviving part of a change: all of it, some sectors of a write (numbered from its first), or the size
 * in bytes that a growing file had reached.
 */
export type Survival = 'whole' | ReadonlySet<number> | number

/** Keyed by change number. Absent changes are lost. */
export type Survivors = ReadonlyMap<number, Survival>
