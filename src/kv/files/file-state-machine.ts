import { resolveFailpoints } from '../../base/index.ts'
import type { StoreOptions } from '../../journal/index.ts'
import type { StateMachineOptions } from '../stored/options.ts'
import { StoredStateMachine } from '../stored-state-machine.ts'
import { FilesBackend } from './files-backend.ts'

export interface FileStateMachineOptions extends StateMachineOptions, StoreOptions {}

/**
 * A key-value state machine that keeps its state in memory and persists it with a journal and periodic
 * checkpoints. `flush` makes the applied batches durable. The state must fit in memory.
 *
 * Startup time depends on the amount of data applied since the last checkpoint, because the checkpoint itself
 * is loaded lazily.
 */
export class FileStateMachine extends StoredStateMachine {
  /**
   * @param directory A directory used only by this state machine. Created on open if `create` is set.
   * @throws {InvalidArgumentError} If an option is out of range.
   */
  constructor(directory: string, options: FileStateMachineOptions = {}) {
    const failpoints = resolveFailpoints(options.failpoints)
    super(new FilesBackend(directory, { ...options, failpoints }), { ...options, failpoints })
  }
}
