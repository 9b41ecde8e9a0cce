/** The state machines that tests run on. */
import {
  FileStateMachine,
  LmdbStateMachine,
  type StateMachine,
  type StateMachineOptions,
} from '../../src/kv/index.ts'

export interface StateMachineAdapter {
  readonly name: string
  readonly create: (directory: string, options?: StateMachineOptions) => StateMachine
}

export const lmdbAdapter: StateMachineAdapter = {
  name: 'the state machine on LMDB',
  create: (directory, options) => new LmdbStateMachine(directory, { create: true, ...options }),
}

export const fileAdapter: StateMachineAdapter = {
  name: 'the state machine on files',
  create: (directory, options) => new FileStateMachine(directory, { create: true, ...options }),
}
