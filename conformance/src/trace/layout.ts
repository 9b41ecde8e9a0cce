import { posix } from 'node:path'

/** Checks whether `path` is `directory` or lies below it. */
export const isWithin = (path: string, directory: string): boolean =>
  path === directory || path.startsWith(directory === '/' ? '/' : `${directory}/`)

/** Says where the files of a modelled disk really are. All real paths are absolute and free of symlinks. */
export class Layout {
  readonly root: string
  /** Directories elsewhere, by the name under which they appear in the disk's root. */
  readonly mounts: ReadonlyMap<string, string>

  constructor(root: string, mounts: ReadonlyMap<string, string> = new Map()) {
    this.root = root
    this.mounts = mounts
  }

  /** Returns the path on the disk, which is empty for its root, or `undefined` if `path` is outside. */
  toInner(path: string): string | undefined {
    if (isWithin(path, this.root)) return path.slice(this.root.length + 1)
    for (const [name, directory] of this.mounts)
      if (isWithin(path, directory)) return name + path.slice(directory.length)
    return undefined
  }

  toReal(inner: string): string {
    const [first = ''] = inner.split('/', 1)
    const mount = this.mounts.get(first)
    return mount === undefined ? posix.join(this.root, inner) : mount + inner.slice(first.length)
  }
}
