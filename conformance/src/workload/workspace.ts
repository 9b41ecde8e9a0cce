/** The directories in which a command runs: a temporary one, and the data directories that the user named. */
import fs from 'node:fs'
import { basename, dirname, isAbsolute, join, resolve } from 'node:path'
import { AdapterError } from '../adapters/index.ts'
import { removeTree, withLoan } from '../core/cleanup.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { isWithin, Layout } from '../trace/layout.ts'

/** The file beside the working directory that holds the workload's standard output. */
export const outputName = 'holdfast-output'
/** The file beside the working directory that holds a command's messages. */
export const messagesName = 'holdfast-messages'

/**
 * Names the data directories `data-1`, `data-2` and so on, so that findings do not depend on their paths.
 *
 * @throws {AdapterError} If a path is unsuitable.
 */
export function nameDataDirectories(directories: readonly string[]): Layout['mounts'] {
  const mounts = new Map<string, string>()
  for (const directory of directories) {
    const path = resolve(directory)
    const invalid = (reason: string) => new AdapterError(`Invalid --data ${directory}: ${reason}`)
    if (!isAbsolute(directory))
      throw invalid('expected an absolute path. All files in the working directory are followed already')
    if (resolveLinks(path) !== path)
      throw invalid(`it has a symbolic link. Use ${resolveLinks(path)}, here and in the commands`)
    const other = [...mounts.values()].find((mount) => isWithin(mount, path) || isWithin(path, mount))
    if (other !== undefined) throw invalid(`it overlaps ${other}. Name only the outer directory`)
    mounts.set(`data-${mounts.size + 1}`, path)
  }
  return mounts
}

/** Resolves the symbolic links in the part of `path` that exists. */
export function resolveLinks(path: string): string {
  return fs.existsSync(path) ? fs.realpathSync(path) : join(resolveLinks(dirname(path)), basename(path))
}

/**
 * Runs `body` with empty directories, and then removes what it left in them.
 *
 * @param root The path of an earlier workspace, to use again. Default: a new one.
 * @throws {AdapterError} If a data directory is not empty.
 */
export async function withWorkspace<T>(
  mounts: Layout['mounts'],
  body: (layout: Layout) => Promise<T>,
  root?: string,
): Promise<T> {
  const enter = (directory: string): Promise<T> => {
    // A command may switch to another user, as PostgreSQL requires of root.
    fs.chmodSync(directory, 0o755)
    return borrow([...mounts.values()], () => body(new Layout(directory, mounts)))
  }
  if (root === undefined) return await withScratchDirectory(enter)
  fs.mkdirSync(root)
  try {
    return await enter(root)
  } finally {
    removeTree(root)
  }
}

async function borrow<T>([path, ...others]: readonly string[], body: () => Promise<T>): Promise<T> {
  if (path === undefined) return await body()
  if (fs.existsSync(path) && !(fs.statSync(path).isDirectory() && fs.readdirSync(path).length === 0))
    throw new AdapterError(
      `Invalid --data ${path}: expected an empty or missing directory, because each crash state replaces ` +
        'its contents. Name a new directory, and fill it in --setup',
    )
  return await withLoan(path, () => borrow(others, body))
}

/** Creates the output file, which commands that have switched to another user can read too. */
export function writeOutput(root: string, printed: Buffer): void {
  fs.writeFileSync(join(root, outputName), printed)
  fs.chmodSync(join(root, outputName), 0o644)
}
