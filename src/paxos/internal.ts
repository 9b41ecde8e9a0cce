/** Exports for higher layers of this package. Not part of the public API. */
export { paxosMetaKeys } from './paxos-storage.ts'
