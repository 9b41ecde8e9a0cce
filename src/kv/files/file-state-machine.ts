import { failpointsOr } from '../../base/index.ts'
import type { StoreOptions } from '../../journal/index.ts'
import type { StateMachineOptions } from '../stored/options.ts'
import { StoredStateMachine } from '../stored-state-machine.ts'
import { FilesBackend } from './files-backend.ts'

export interface FileStateMachineOptions extends StateMachineOptions, StoreOptions {}

/**
 * A state machine on files. The state is in memory; what each batch did is in a journal, which `flush` makes durable; and from time to time
 * all of it is written to a checkpoint. The state must fit into memory. Opening takes time with what was applied since the last checkpoint:
 * the rest is read when it is needed.
 */
export class FileStateMachine extends StoredStateMachine {
  /**
   * @param directory  its own: made when it is opened with `create`
   * @throws {InvalidArgumentError} an option is out of range
   */
  constructor(directory: string, options: FileStateMachineOptions = {}) {
    const failpoints = failpointsOr(options.failpoints)
    super(new FilesBackend(directory, { ...options, failpoints }), { ...options, failpoints })
  }
}
