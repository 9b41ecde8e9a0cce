/** Tells a store that cannot detect a torn write at all from one that is fooled only by zeros. */
import { type DiskChange, type DiskState, type Inode, sectorBytes } from 'holdfast/internal/disk'
import type { FailingState } from './failing-state.ts'
import type { Explanation } from './verdict.ts'

interface Range {
  readonly node: Inode
  readonly offset: number
  readonly length: number
}

const zeros = Buffer.alloc(sectorBytes)
const garbageByte = 0xa5

// biome-ignore lint/nursery/noJsRestrictedProperties: Each caller passes a result of `subarray`.
const isZero = (bytes: Uint8Array): boolean => zeros.compare(bytes, 0, bytes.length, 0, bytes.length) === 0

/** Lists the parts of a change that read as zeros on `disk`, although they were written as something else. */
export function listZeroedRanges(change: DiskChange, disk: DiskState | undefined): Range[] {
  const content = disk?.contentOf(change.node)
  if (change.kind !== 'data' || content === undefined) return []
  const ranges: Range[] = []
  const end = Math.min(change.offset + change.bytes.length, content.size)
  for (let offset = change.offset; offset < end; offset += sectorBytes - (offset % sectorBytes)) {
    const length = Math.min(sectorBytes - (offset % sectorBytes), end - offset)
    const written = change.bytes.subarray(offset - change.offset).subarray(0, length)
    if (!isZero(written) && isZero(content.read(offset, length)))
      ranges.push({ node: change.node, offset, length })
  }
  return ranges
}

/** Checks the same crash state with garbage in place of the zeros. */
export async function explainZeros({ crash, lost, verdict }: FailingState): Promise<Explanation> {
  const ranges = lost.flatMap((change) => listZeroedRanges(change, verdict.disk))
  if (ranges.length === 0) return {}
  const garbled = ranges.reduce(
    (disk, { node, offset, length }) => disk.write(node, offset, Buffer.alloc(length, garbageByte)),
    verdict.disk as DiskState,
  )
  const { violation } = await crash.check(garbled, 'power failure', crash.point)
  return violation === undefined ? { remedy: 'valid zeros' } : {}
}
