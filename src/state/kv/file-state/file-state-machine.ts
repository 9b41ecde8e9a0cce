import { checkStoreOptions, resolveFailpoints } from '../../../base/index.ts'
import type { StoreOptions } from '../../../storage/journal/index.ts'
import { KeyValueStore } from '../key-value-store.ts'
import {
  type MachineHome,
  resolveHome,
  type StateMachineOptions,
  stateMachineOptionNames,
} from '../store/options.ts'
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
   * @param home A `RaftStorage` or `PaxosStorage`, or else a directory used only by this state machine. The
   *   machine lives in the `stateDirectory` of a storage, and inherits its name, observer, failpoints and
   *   file system unless `options` sets them. Closing either one does not close the other.
   * @throws {InvalidArgumentError} If `home` is neither a path nor a storage that has a directory, or an
   *   option is unknown or out of range.
   */
  constructor(home: string | MachineHome, options: FileStateMachineOptions = {}) {
    checkStoreOptions(options, [...stateMachineOptionNames, 'fileSystem', 'segmentBytes'])
    const { directory, fileSystem, options: inherited } = resolveHome(home, options)
    const failpoints = resolveFailpoints(inherited.failpoints)
    const settings = { ...inherited, failpoints, fileSystem: options.fileSystem ?? fileSystem }
    super(() => new FilesBackend(directory, settings), settings)
  }
}
