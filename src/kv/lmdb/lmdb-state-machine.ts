import { checkStoreOptions, formatValue, InvalidArgumentError, resolveFailpoints } from '../../base/index.ts'
import { BufferedBackend } from '../buffered/buffered-backend.ts'
import { KeyValueStore } from '../key-value-store.ts'
import { type StateMachineOptions, stateMachineOptionNames } from '../stored/options.ts'
import { LmdbStateDisk } from './lmdb-state-disk.ts'

/** Options of {@link LmdbStateMachine}. */
export interface LmdbStateMachineOptions extends StateMachineOptions {
  /**
   * Encoding of this store's snapshots. Both backends restore both. `native` copies the data file, which
   * takes less CPU. `stream` omits free pages and needs no LMDB on the receiver. Default: `native`.
   */
  readonly snapshotFormat?: 'native' | 'stream' | undefined
}

/**
 * A key-value state machine stored in LMDB. The state may be larger than memory.
 *
 * Applied batches are buffered in memory and written in the background with group commit. Each durable
 * transaction atomically updates the rows, the expiry index and the applied position.
 *
 * Close it before its thread exits: terminating a worker during a transaction prevents the process from
 * exiting.
 */
export class LmdbStateMachine extends KeyValueStore {
  /**
   * @param directory A directory used only by this state machine.
   * @throws {InvalidArgumentError} If an option is unknown or out of range.
   */
  constructor(directory: string, options: LmdbStateMachineOptions = {}) {
    checkStoreOptions(options, [...stateMachineOptionNames, 'snapshotFormat'])
    const { name = 'state', allowUnlocked = false, snapshotFormat = 'native' } = options
    if (snapshotFormat !== 'native' && snapshotFormat !== 'stream')
      throw new InvalidArgumentError(
        'snapshotFormat',
        `Invalid snapshotFormat: expected "native" or "stream", got ${formatValue(snapshotFormat)}`,
      )
    const failpoints = resolveFailpoints(options.failpoints)
    const diskOptions = { name, directory, failpoints, allowUnlocked }
    super(() => new BufferedBackend(new LmdbStateDisk(diskOptions)), options, snapshotFormat)
  }
}
