/** Adapter for a log in a shared journal. */
import { openSharedLog, SharedJournal } from 'holdfast'
import type { Adapter } from '../../core/adapter.ts'
import { logAdapter } from '../subjects/index.ts'
import type { OpenLog } from '../subjects/log.ts'

const minSegmentBytes = 16_384

export const open: OpenLog = (directory, { segmentBytes = minSegmentBytes, ...options }) => {
  const journal = SharedJournal.open(directory, {
    ...options,
    segmentBytes: Math.max(segmentBytes, minSegmentBytes),
    create: true,
  })
  try {
    const log = openSharedLog(journal, 'log', { create: true })
    // The tests know only the log, so its end must end the journal too.
    for (const mode of ['close', 'abort'] as const) {
      const end = log[mode].bind(log)
      log[mode] = () => {
        try {
          end()
        } finally {
          journal[mode]()
        }
      }
    }
    return log
  } catch (error) {
    journal.abort()
    throw error
  }
}

const adapter: Adapter = { ...logAdapter('shared-log', open), acceptsFileSystem: true }
export default adapter
