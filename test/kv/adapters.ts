/** Factories for the key-value stores under test. */
import {
  FileStateMachine,
  type KeyValueStore,
  LmdbStateMachine,
  type StateMachineOptions,
} from '../../src/kv/index.ts'

export interface StateMachineAdapter {
  readonly name: string
  readonly create: (directory: string, options?: StateMachineOptions) => KeyValueStore
}

export const lmdbAdapter: StateMachineAdapter = {
  name: 'LmdbStateMachine',
  create: (directory, options) => new LmdbStateMachine(directory, { create: true, ...options }),
}

export const fileAdapter: StateMachineAdapter = {
  name: 'FileStateMachine',
  create: (directory, options) => new FileStateMachine(directory, { create: true, ...options }),
}
