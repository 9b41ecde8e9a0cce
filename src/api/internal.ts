/**
 * What `holdfast-conformance` of the same version needs besides the public API. Any release may change it.
 * @module holdfast/internal
 */
export { createRandom } from '../../failpoints/index.ts'
export {
  blockBytes,
  Content,
  Directory,
  type DiskChange,
  DiskState,
  type FileSync,
  type FileSystemModel,
  type Inode,
  type Link,
  numberOutcomes,
  partialSurvivors,
  rootInode,
  type Survival,
  type Survivors,
  sectorBytes,
} from '../base/disk/index.ts'
export { partitionPoint } from '../base/index.ts'
export type { Awaitable } from '../state/replica/index.ts'
