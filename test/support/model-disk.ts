import { SimulatedDisk, type SimulatedDiskOptions } from '../../src/disk/index.ts'

/** Returns the disk for one history of a model. Every second seed gets the rules of Windows for open files. */
export const modelDisk = (options: SimulatedDiskOptions & { readonly seed: number }): SimulatedDisk =>
  new SimulatedDisk({ ...options, rules: options.seed % 2 === 1 ? 'windows' : 'posix' })
