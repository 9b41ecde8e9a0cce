/** Adapter for the default file-based log. */

import { openLog } from 'holdfast'
import type { Adapter } from '../../core/adapter.ts'
import { logAdapter } from '../subjects/index.ts'
import type { OpenLog } from '../subjects/log.ts'

/** Small segments roll over often and are quick to preallocate. */
export const segmentBytes = 65_536

export const open: OpenLog = (directory, options) =>
  openLog(directory, { segmentBytes, ...options, create: true })

const adapter: Adapter = { ...logAdapter('log', open), acceptsFileSystem: true }
export default adapter
