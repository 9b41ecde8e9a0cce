/**
 * The disk model, and what else the crash tests need. Any release may change it.
 * @module holdfast/internal/disk
 */
export { createRandom } from '../../../failpoints/index.ts'
export { partitionPoint } from '../../base/index.ts'
export {
  blockBytes,
  type ChangeOrigin,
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
  type Survivors,
  sectorBytes,
} from '../../disk/index.ts'
