/** Size statistics of an LMDB environment. */

import { statSync } from 'node:fs'
import { knownFreeBytes, Path } from '../../base/files/index.ts'
import type { NativeRoot } from './native.ts'
import { dataFilePath } from './prepare-files.ts'

/** The resource usage of an LMDB environment. */
export interface EnvironmentStats {
  readonly sizeBytes: number
  readonly usedBytes: number
  readonly mapSizeBytes: number
  readonly filesystemAvailBytes: number | undefined
  /** Number of read transactions open in this process. */
  readonly openReadTransactions: number
}

/** Cache of page sizes, which never change and are slow to query. */
const pageBytes = new WeakMap<NativeRoot, number>()

export function readEnvironmentStats(
  directory: string,
  root: NativeRoot,
  openReadTransactions: number,
): EnvironmentStats {
  const { mapSize, lastPageNumber } = root.env.info()
  const pageSize = pageBytes.get(root) ?? root.getStats().pageSize
  pageBytes.set(root, pageSize)
  return {
    sizeBytes: statSync(dataFilePath(directory)).size,
    usedBytes: (lastPageNumber + 1) * pageSize,
    mapSizeBytes: mapSize,
    filesystemAvailBytes: knownFreeBytes(new Path(directory)),
    openReadTransactions,
  }
}
