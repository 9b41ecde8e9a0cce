/** A simulated disk for crash tests, and the model of durability behind it. See `docs/testing.md`. */

export { blockBytes, Content } from './content.ts'
export { Directory } from './directory.ts'
export {
  type ChangeOrigin,
  type DiskChange,
  type Inode,
  type Survival,
  type Survivors,
  sectorBytes,
} from './disk-change.ts'
export { DiskState, type FileSync, type FileSystemModel, type Link, rootInode } from './disk-state.ts'
export { SimulatedDisk, type SimulatedDiskOptions } from './simulated-disk.ts'
export type { DiskCall, DiskFault } from './simulated-file.ts'
export { numberOutcomes, partialSurvivors } from './survivors.ts'
