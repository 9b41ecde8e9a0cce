import { resolve } from 'node:path'
import {
  backgroundReporter,
  checkDirectory,
  checkStoreOptions,
  resolveFailpoints,
} from '../../../base/index.ts'
import { KeyValueStore } from '../key-value-store.ts'
import { type StateMachineOptions, stateMachineOptionNames } from '../store/options.ts'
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
   * @param directory A directory used only by this state machine.
   * @throws {InvalidArgumentError} If an option is unknown or out of range.
   */
  constructor(directory: string, options: StateMachineOptions = {}) {
    checkStoreOptions(options, stateMachineOptionNames)
    checkDirectory(directory)
    const { name = resolve(directory), allowUnlocked = false } = options
    const failpoints = resolveFailpoints(options.failpoints)
    const report = backgroundReporter(options.observer, { log: name, store: 'state' })
    const diskOptions = { name, directory, failpoints, allowUnlocked, report }
    super(() => new BufferedBackend(new LmdbStateDisk(diskOptions)), options)
  }
}
