/** Exports for higher layers of this package. Not part of the public API. */
export { ownerKey as paxosOwnerKey } from './store.ts'
