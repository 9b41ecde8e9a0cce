/** Infers the writes through a memory mapping from two versions of its file. */
import { blockBytes, type Content, type DiskState, sectorBytes } from 'holdfast/internal/disk'

/** A write within one page, which is the unit that `msync` selects. */
interface MappedWrite {
  readonly offset: number
  /** Whole sectors, so that every sector of a crash state is one that the file has had. */
  readonly bytes: Buffer
  /** The range that it covers together with adjacent writes, for reports. */
  readonly run: { readonly offset: number; length: number }
}

const zeros = Buffer.alloc(blockBytes)

/** Compares up to the smaller size, because only a system call can change the size. */
export function findMappedWrites(before: Content, after: Content): MappedWrite[] {
  const size = Math.min(before.size, after.size)
  const [oldPages, newPages] = [new Map(before.blocks()), new Map(after.blocks())]
  const writes: MappedWrite[] = []
  for (const start of [...new Set([...oldPages.keys(), ...newPages.keys()])].sort((a, b) => a - b)) {
    const [oldPage, newPage] = [oldPages.get(start) ?? zeros, newPages.get(start) ?? zeros]
    // biome-ignore lint/nursery/noJsRestrictedProperties: Both are too large for the heap.
    if (oldPage.equals(newPage)) continue
    const [from, to] = findChangedSectors(oldPage, newPage, Math.min(blockBytes, size - start))
    if (from >= to) continue
    const offset = start + from
    const last = writes.at(-1)?.run
    const run = last !== undefined && last.offset + last.length === offset ? last : { offset, length: 0 }
    run.length += to - from
    writes.push({ offset, bytes: newPage.subarray(from, to), run })
  }
  return writes
}

/** Returns the range from the first to the last sector that differs within `length` bytes. It may be empty. */
function findChangedSectors(one: Buffer, other: Buffer, length: number): [from: number, to: number] {
  let [from, to] = [blockBytes, 0]
  for (let at = 0; at < length; at += sectorBytes) {
    const end = Math.min(length, at + sectorBytes)
    // biome-ignore lint/nursery/noJsRestrictedProperties: Both are too large for the heap.
    if (one.compare(other, at, end, at, end) !== 0) [from, to] = [Math.min(from, at), end]
  }
  return [from, to]
}

/**
 * Marks the ranges of `files` as failed that have failed in `twin`, which comes from another run of the same
 * history. A power failure then brings back the bytes that were durable in that run.
 */
export function copyFailedWrites(twin: DiskState, files: DiskState): DiskState {
  const pending = twin.pending()
  const durable = twin.afterPowerLoss(
    new Map(pending.filter(({ hasFailed }) => !hasFailed).map(({ number }) => [number, 'whole'])),
  )
  const nodes = new Map(Array.from(files.paths(), ({ path, node }) => [path, node]))
  const twins = new Map(Array.from(twin.paths(), ({ path, node }) => [node, nodes.get(path)]))
  const write = (disk: DiskState, source: DiskState): DiskState =>
    pending.reduce((result, change) => {
      const node = twins.get(change.node)
      if (node === undefined || change.kind !== 'data' || !change.hasFailed) return result
      const length = Math.min(change.bytes.length, (files.contentOf(node)?.size ?? 0) - change.offset)
      const content = source.contentOf(source === files ? node : change.node) as Content
      return length > 0
        ? result.write(node, change.offset, content.read(change.offset, length), change.origin)
        : result
    }, disk)
  const reverted = write(files, durable).flush(() => true)
  return write(reverted, files).failFlush(() => true)
}
