import { resolve } from 'node:path'
import { nodeFileSystem } from '../../../base/files/index.ts'
import {
  backgroundReporter,
  checkStoreOptions,
  InvalidArgumentError,
  resolveFailpoints,
} from '../../../base/index.ts'
import { KeyValueStore } from '../key-value-store.ts'
import {
  type MachineHome,
  resolveHome,
  type StateMachineOptions,
  stateMachineOptionNames,
} from '../store/options.ts'
import { BufferedBackend } from './buffered-backend.ts'
import { LmdbStateDisk } from './lmdb-state-disk.ts'

/**
 * A key-value state machine stored in LMDB. The state may be larger than memory.
 *
 * Applied batches are buffered in memory and written in the background with group commit. Each durable
 * transaction atomically updates the rows, the expiry index and the applied position.
 *
 * Rows have checksums, but LMDB's pages do not. A damaged page can hide a key, bring back an earlier value or
 * crash the process. `FileStateMachine` detects all corruption.
 *
 * Close it before its thread exits: terminating a worker during a transaction prevents the process from
 * exiting.
 */
export class LmdbStateMachine extends KeyValueStore {
  /**
   * @param home A `RaftStorage` or `PaxosStorage`, or else a directory used only by this state machine. The
   *   machine lives in the `stateDirectory` of a storage, and inherits its name, observer and failpoints
   *   unless `options` sets them. Closing either one does not close the other.
   * @throws {InvalidArgumentError} If `home` is neither a path nor a storage that has a directory on the real
   *   disk, or an option is unknown or out of range.
   */
  constructor(home: string | MachineHome, options: StateMachineOptions = {}) {
    checkStoreOptions(options, stateMachineOptionNames)
    const { directory, fileSystem = nodeFileSystem, options: inherited } = resolveHome(home, options)
    if (fileSystem !== nodeFileSystem)
      throw new InvalidArgumentError(
        'home',
        `Cannot keep an LmdbStateMachine in ${directory}: LMDB works only on the real disk, but the storage has ` +
          'another file system, such as a SimulatedDisk. Use a FileStateMachine, or pass a real directory',
      )
    const { name = resolve(directory), allowUnlocked = false } = inherited
    const failpoints = resolveFailpoints(inherited.failpoints)
    const report = backgroundReporter(inherited.observer, { log: name, store: 'state' })
    const diskOptions = { name, directory, failpoints, allowUnlocked, report }
    super(() => new BufferedBackend(new LmdbStateDisk(diskOptions)), inherited)
  }
}
