/**
 * An in-memory disk with power failures and I/O errors: {@link SimulatedDisk}.
 * @module holdfast/disk
 */
export {
  type DiskCall,
  type DiskFault,
  SimulatedDisk,
  type SimulatedDiskOptions,
} from '../disk/index.ts'
