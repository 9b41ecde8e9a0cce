/** Adapter for the in-memory state machine backed by a write-ahead log and checkpoint files. */

import { FileStateMachine } from 'holdfast/kv'
import type { Adapter } from '../../core/adapter.ts'
import { type CreateStateMachine, stateMachineAdapter } from '../subjects/state-machine.ts'
import { segmentBytes } from './log.ts'

export const open: CreateStateMachine = (directory, options) =>
  new FileStateMachine(directory, { segmentBytes, ...options, create: true })

const adapter: Adapter = { ...stateMachineAdapter('file-state-machine', open), acceptsFileSystem: true }
export default adapter
