/** Stored formats, for the `holdfast` command. Not part of the public API. */
export { decodeCompaction, replicaCompactionKey } from './compactor.ts'
export {
  type ControlRecord,
  ControlState,
  decodeControlRecord,
  replicaCheckpointKey,
} from './control-state.ts'
export { decodeEnvelope } from './envelope.ts'
export { replayControlState, replicaStoreIdKey } from './recovery.ts'
