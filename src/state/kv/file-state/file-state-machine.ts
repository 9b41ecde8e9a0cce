import { checkStoreOptions, resolveFailpoints } from '../../../base/index.ts'
import type { StoreOptions } from '../../../storage/journal/index.ts'
import { KeyValueStore } from '../key-value-store.ts'
import { type StateMachineOptions, stateMachineOptionNames } from '../store/options.ts'
import { FilesBackend } from './files-backend.ts'

/** Options of {@link FileStateMachine}. */
export interface FileStateMachineOptions
  extends StateMachineOptions,
    Pick<StoreOptions, 'fileSystem' | 'segmentBytes'> {}

/**
 * A key-value state machine that keeps its state in memory and persists it with a journal and periodic
 * checkpoints. `flush` makes the applied batches durable. The state must fit in memory.
 *
 * Opening loads the last checkpoint and replays the journal, so it takes time proportional to the state.
 */
export class FileStateMachine extends KeyValueStore {
  /**
   * @param directory A directory used only by this state machine.
   * @throws {InvalidArgumentError} If an option is unknown or out of range.
   */
  constructor(directory: string, options: FileStateMachineOptions = {}) {
    checkStoreOptions(options, [...stateMachineOptionNames, 'fileSystem', 'segmentBytes'])
    const failpoints = resolveFailpoints(options.failpoints)
    const settings = { ...options, failpoints }
    super(() => new FilesBackend(directory, settings), settings)
  }
}
