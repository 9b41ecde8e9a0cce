/** Builds store events for tests that call an observer directly. */
import type { LogStats, OpenEvent, WriteEvent } from '../../src/base/index.ts'

const emptyStats: LogStats = {
  firstIndex: 0,
  nextIndex: 0,
  compactedIndex: 0,
  entries: 0,
  deferredOps: 0,
  oldestDeferredMs: 0,
  longestWaitMs: 0,
  isPoisoned: false,
  sizeBytes: 0,
  usedBytes: 0,
  mapSizeBytes: 0,
  filesystemAvailBytes: 0,
  openReadTransactions: 0,
}

export function openEvent(log: string, stats: Partial<LogStats> = {}, durationMs = 0): OpenEvent {
  const all = { ...emptyStats, ...stats }
  return { log, store: 'log', durationMs, stats: () => all }
}

export function writeEvent(log: string, event: Partial<WriteEvent> = {}): WriteEvent {
  return {
    log,
    kind: 'write',
    operation: 'write',
    durability: 'blocking',
    durationMs: 1,
    appendedEntries: 0,
    appendedBytes: 0,
    truncatedEntries: 0,
    trimmedEntries: 0,
    ...event,
  }
}
