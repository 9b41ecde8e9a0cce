import { failpointsOr } from '../../base/index.ts'
import { BufferedBackend } from '../buffered/buffered-backend.ts'
import type { StateMachineOptions } from '../stored/options.ts'
import { StoredStateMachine } from '../stored-state-machine.ts'
import { LmdbStateDisk } from './lmdb-state-disk.ts'

export interface LmdbStateMachineOptions extends StateMachineOptions {
  /** This is the first start of this node: create the state if none is there. Default false. */
  readonly create?: boolean | undefined
  /** Go on without an owner lock where this host has none: you promise by other means that there is one owner. Default false. */
  readonly allowUnlocked?: boolean | undefined
}

/**
 * A state machine on LMDB. What is applied is answered from memory, and written in the background, many batches in one fully synced
 * transaction: state, applied index, clock, chain, leases and membership are of one moment. The state may be larger than memory.
 *
 * Close it before its thread ends: a worker that is terminated inside a transaction keeps the process from ending.
 */
export class LmdbStateMachine extends StoredStateMachine {
  /**
   * @param directory  its own: made when it is opened with `create`
   * @throws {InvalidArgumentError} an option is out of range
   */
  constructor(directory: string, options: LmdbStateMachineOptions = {}) {
    const { name = 'state', create = false, allowUnlocked = false } = options
    const failpoints = failpointsOr(options.failpoints)
    const disk = new LmdbStateDisk({ name, directory, failpoints, allowUnlocked, create })
    super(new BufferedBackend(disk), options)
  }
}
