/** Stored formats, for the `holdfast` command. Not part of the public API. */
export { decodeControlRecord, replicaCheckpointKey } from './control-state.ts'
export { decodeEnvelope } from './envelope.ts'
export { replicaStoreIdKey } from './recovery.ts'
