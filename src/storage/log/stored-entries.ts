import { CompactedError } from '../../base/index.ts'
import type { LogEntry, LogStore } from './log-store.ts'

/** Yields the entries in `[from, to)` that exist, where `log.entries` would throw for a missing one. */
export function* storedEntries(
  log: Pick<LogStore, 'entries' | 'nextIndex'>,
  from = 0,
  to: number = Number.MAX_SAFE_INTEGER,
): Generator<LogEntry> {
  const end = Math.min(to, log.nextIndex)
  for (let start = from; ;)
    try {
      return yield* log.entries(start, end)
    } catch (error) {
      if (!(error instanceof CompactedError) || error.firstIndex <= start) throw error
      start = error.firstIndex
    }
}
