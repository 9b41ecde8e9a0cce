/** Options shared by all journal-backed stores. */

import type { FileSystemOptions } from '../../base/files/index.ts'
import { formatValue, InvalidArgumentError } from '../../base/index.ts'
import { maxSegmentBytes } from './segment-size.ts'

export interface StoreOptions extends FileSystemOptions {
  /** Whether to create the store if it is missing. Set it only on a node's first start. Default: false. */
  readonly create?: boolean | undefined
  /**
   * Size of new segment files in bytes: a multiple of 8, from 4,096 to 1 GiB.
   *
   * By default, the first segment has 64 KiB, and each later one is twice as large, up to a maximum of 4 MiB.
   * The maximum is lower on a disk smaller than 64 MiB, and higher once the store exceeds 4 GiB. Commits of
   * 1 MiB or more can raise the segment size to as much as 32 MiB.
   */
  readonly segmentBytes?: number | undefined
  /**
   * Whether to open the store even if the host or file system does not support locks. The caller must then
   * ensure that the directory has a single owner. Default: false.
   */
  readonly allowUnlocked?: boolean | undefined
}

/** @throws {InvalidArgumentError} If the option is set and out of range. */
export function checkSegmentBytes(segmentBytes: unknown, minSegmentBytes = 4096): void {
  const bytes = Number.isSafeInteger(segmentBytes) ? (segmentBytes as number) : 0
  const isValid = bytes >= minSegmentBytes && bytes <= maxSegmentBytes && bytes % 8 === 0
  if (segmentBytes === undefined || isValid) return
  throw new InvalidArgumentError(
    'segmentBytes',
    `Invalid segmentBytes ${formatValue(segmentBytes)}: expected a multiple of 8 from ${minSegmentBytes} to ${maxSegmentBytes}`,
  )
}
