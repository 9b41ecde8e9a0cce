/** Exports for higher layers of this package. Not part of the public API. */

export type { Row } from './core/values.ts'
export { generationName, listGenerations, readCurrent } from './lmdb/current-file.ts'
export { openFileState, openLmdbState, type StateOnDisk, salvageFileState } from './state-on-disk.ts'
