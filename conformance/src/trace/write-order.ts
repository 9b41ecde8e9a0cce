/** Infers the order of concurrent writes from the final files, because a trace shows only when each returned. */
import { compareBytes } from 'holdfast/internal'
import type { Content, DiskState } from 'holdfast/internal/disk'

interface PendingWrite {
  readonly path: string
  readonly bytes: Buffer
}

/**
 * Returns the rivals that took effect before `write`, in order. Returns none if the files no longer show it,
 * in which case any order is one that the program could have produced.
 *
 * @param rivals The unfinished writes that compete with `write` for `offset`.
 */
export function findEarlierWrites<T extends PendingWrite>(
  write: T,
  rivals: readonly T[],
  offset: number,
  finalDisk: DiskState,
): T[] {
  for (const content of candidateFiles(finalDisk, write.path)) {
    const order = matchWrites([write, ...rivals], offset, content)
    if (order.includes(write)) return order.slice(0, order.indexOf(write))
  }
  return []
}

/** Yields the file at `path`, and then every file, because it may have been renamed. */
function* candidateFiles(disk: DiskState, path: string): Generator<Content> {
  const files = filesByPath.get(disk) ?? listFiles(disk)
  filesByPath.set(disk, files)
  const namesake = files.get(path)
  if (namesake !== undefined) yield namesake
  yield* files.values()
}

const filesByPath = new WeakMap<DiskState, ReadonlyMap<string, Content>>()

function listFiles(disk: DiskState): Map<string, Content> {
  const files = new Map<string, Content>()
  for (const { path, node } of disk.paths()) {
    const content = disk.contentOf(node)
    if (content !== undefined) files.set(path, content)
  }
  return files
}

/** Returns the writes that follow each other in `content` from `offset` on. */
function matchWrites<T extends PendingWrite>(writes: readonly T[], offset: number, content: Content): T[] {
  // Try the longest first, because one write may be a prefix of another.
  const next = writes
    .toSorted((a, b) => b.bytes.length - a.bytes.length)
    .find(({ bytes }) => compareBytes(content.read(offset, bytes.length), bytes) === 0)
  if (next === undefined) return []
  const others = writes.filter((write) => write !== next)
  return [next, ...matchWrites(others, offset + next.bytes.length, content)]
}
