/**
 * What the commands of `holdfast-cluster` share with those of `holdfast`. Any release may change it.
 * @module holdfast/internal/cli
 */
export { describeCachedReads, type StoreCheck, verifyStores } from '../../cli/check-stores.ts'
export { decodeCbor } from '../../cli/decoder.ts'
export { formatPosition } from '../../cli/format.ts'
export { writeError, writeLines } from '../../cli/output.ts'
export { noProgress, withProgress } from '../../cli/progress.ts'
export { BadSectors } from '../../cli/stores/bad-sectors.ts'
export { openFileLog } from '../../cli/stores/log-store.ts'
export {
  type IntegrityError,
  isIntegrityError,
  readMeta,
  tryRead,
  tryReadAsync,
} from '../../cli/stores/store.ts'
