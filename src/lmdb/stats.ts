/** What an environment says of its sizes. */

import { statSync } from 'node:fs'
import { knownFreeBytes, Path } from '../files/index.ts'
import { databaseNames, type NativeRoot, type NativeTree, openNamed } from './native.ts'
import { dataFileIn } from './opening.ts'

export interface EnvironmentStats {
  readonly sizeBytes: number
  readonly usedBytes: number
  readonly mapSizeBytes: number
  readonly filesystemAvailBytes: number | undefined
  /** Read transactions of this process. */
  readonly openReadTransactions: number
}

/** Asking takes longer than all the rest, and it never changes. */
const pageBytes = new WeakMap<NativeRoot, number>()

export function statsOf(directory: string, root: NativeRoot, openReadTransactions: number): EnvironmentStats {
  const { mapSize, lastPageNumber } = root.env.info()
  const pageSize = pageBytes.get(root) ?? root.getStats().pageSize
  pageBytes.set(root, pageSize)
  return {
    sizeBytes: statSync(dataFileIn(directory)).size,
    usedBytes: (lastPageNumber + 1) * pageSize,
    mapSizeBytes: mapSize,
    filesystemAvailBytes: knownFreeBytes(new Path(directory)),
    openReadTransactions,
  }
}

/** Bytes on pages of the data file that hold nothing. Takes time with the number of databases. */
export function unusedBytes(root: NativeRoot): number {
  const { pageSize, root: names, free } = root.getStats()
  const trees = databaseNames(root).map((name) => openNamed(root, name)?.getStats())
  const metaPages = 2
  const usedPages = [names, free, ...trees].reduce((pages, tree) => pages + pagesOf(tree), metaPages)
  return (root.env.info().lastPageNumber + 1 - usedPages) * pageSize
}

function pagesOf(tree: NativeTree | undefined): number {
  return tree === undefined ? 0 : tree.treeBranchPageCount + tree.treeLeafPageCount + tree.overflowPages
}
