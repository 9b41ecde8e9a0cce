/** Adapter for the LMDB state machine. It cannot detect all corruption because LMDB has no page checksums. */
import { LmdbStateMachine } from 'holdfast/kv'
import type { Adapter } from '../../core/adapter.ts'
import { type CreateStateMachine, stateMachineAdapter } from '../subjects/state-machine.ts'

export const open: CreateStateMachine = (directory, options) =>
  new LmdbStateMachine(directory, { create: true, ...options })

const adapter: Adapter = {
  ...stateMachineAdapter('lmdb-state-machine', open),
  volatileFiles: ['lock.mdb'],
  detectsCorruption: false,
}
export default adapter
