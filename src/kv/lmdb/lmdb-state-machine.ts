import { resolveFailpoints } from '../../base/index.ts'
import { BufferedBackend } from '../buffered/buffered-backend.ts'
import type { StateMachineOptions } from '../stored/options.ts'
import { StoredStateMachine } from '../stored-state-machine.ts'
import { LmdbStateDisk } from './lmdb-state-disk.ts'

export interface LmdbStateMachineOptions extends StateMachineOptions {
  /**
   * Whether to create the state if it does not exist. Set it only on a node's first start. Default: false.
   */
  readonly create?: boolean | undefined
  /**
   * Whether to open without an owner lock on hosts that do not support one. The caller must then guarantee
   * exclusive access. Default: false.
   */
  readonly allowUnlocked?: boolean | undefined
}

/**
 * A key-value state machine stored in LMDB. The state may be larger than memory.
 *
 * Applied batches are buffered in memory and written in the background with group commit. Each durable
 * transaction atomically updates the rows, applied index, clock, rolling checksum, expiry index and
 * membership.
 *
 * Close it before its thread exits: terminating a worker during a transaction prevents the process from
 * exiting.
 */
export class LmdbStateMachine extends StoredStateMachine {
  /**
   * @param directory A directory used only by this state machine. Created on open if `create` is set.
   * @throws {InvalidArgumentError} If an option is out of range.
   */
  constructor(directory: string, options: LmdbStateMachineOptions = {}) {
    const { name = 'state', create = false, allowUnlocked = false } = options
    const failpoints = resolveFailpoints(options.failpoints)
    const disk = new LmdbStateDisk({ name, directory, failpoints, allowUnlocked, create })
    super(new BufferedBackend(disk), options)
  }
}
