/** What can be chosen for every store that lies in a journal. */

import { InvalidArgumentError, show } from '../base/index.ts'
import type { FileSystemOptions } from '../files/index.ts'

export interface StoreOptions extends FileSystemOptions {
  /** This is the first start of this node: create the store if none is there. Default false. */
  readonly create?: boolean | undefined
  /**
   * Length of new segment files, in bytes: 4,096 or more. Default: 4 MiB, less on a disk below 64 MiB and more in a store above 4 GiB.
   */
  readonly segmentBytes?: number | undefined
  /**
   * Go on where this host or file system has no locks. You see to it by other means that the directory has a single owner. Default false.
   */
  readonly allowUnlocked?: boolean | undefined
}

const segmentBytesMin = 4096

/** @throws {InvalidArgumentError} */
export function checkSegmentBytes(segmentBytes: unknown): void {
  const isLength = Number.isSafeInteger(segmentBytes) && (segmentBytes as number) >= segmentBytesMin
  if (segmentBytes === undefined || (isLength && (segmentBytes as number) % 8 === 0)) return
  throw new InvalidArgumentError(
    'segmentBytes',
    `Cannot use ${show(segmentBytes)} as segmentBytes: give ${segmentBytesMin} or more, a multiple of 8`,
  )
}
