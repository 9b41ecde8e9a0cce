/** Factories for the key-value stores under test. */
import { onTestFinished } from 'vitest'
import {
  FileStateMachine,
  type KeyValueStore,
  LmdbStateMachine,
  type StateMachineOptions,
} from '../../../src/state/kv/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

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

export const backends = [fileAdapter, lmdbAdapter]

/** Starts a standalone store, which is closed when the test finishes. */
export async function startStore(
  { create }: StateMachineAdapter,
  options?: StateMachineOptions,
  directory: string = temporaryDirectory(),
): Promise<KeyValueStore> {
  const machine = create(directory, options)
  onTestFinished(() => machine.close())
  await machine.start()
  return machine
}
