/** Adapter for the LMDB log. It cannot detect all corruption because LMDB has no page checksums. */
import { openLmdbLog } from 'holdfast/lmdb'
import type { Adapter } from '../../core/adapter.ts'
import { logAdapter } from '../subjects/index.ts'
import type { OpenLog } from '../subjects/log.ts'

export const open: OpenLog = (directory, options) => openLmdbLog(directory, { ...options, create: true })

const adapter: Adapter = {
  ...logAdapter('lmdb-log', open),
  volatileFiles: ['lock.mdb'],
  detectsCorruption: false,
}
export default adapter
