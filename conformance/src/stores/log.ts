/** The default log, on files. */

import { openLog } from 'holdfast'
import type { Adapter } from '../core/adapter.ts'
import { logAdapter } from '../subjects/index.ts'
import type { OpenLog } from '../subjects/log.ts'

/** Small files: then a log soon lies in several, and little time goes into filling them. */
export const segmentBytes = 65_536

export const open: OpenLog = (directory, options) =>
  openLog(directory, { segmentBytes, ...options, create: true })

const adapter: Adapter = { ...logAdapter('log', open), acceptsFileSystem: true }
export default adapter
