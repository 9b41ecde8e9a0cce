import { CorruptionError } from '../../base/index.ts'
import type { LogEntry, LogView } from '../../storage/log/index.ts'
import { LostEntriesError, storedEntries } from '../../storage/log/index.ts'
import type { EngineAdapter } from './engines.ts'
import type { IndexRange } from './store.ts'

/** Yields the valid entries in a range, and one error for each run of missing or corrupt ones. */
export function* scanEntries(
  view: LogView,
  engine: EngineAdapter,
  { from = 0, to = Number.MAX_SAFE_INTEGER }: IndexRange = {},
): Generator<LogEntry | LostEntriesError> {
  const end = Math.min(to, view.nextIndex)
  let lost: { from: number; to: number; cause?: CorruptionError | undefined } | undefined
  function* reportLost(): Generator<LostEntriesError> {
    if (lost !== undefined) yield new LostEntriesError(view.name, lost, lost.cause)
    lost = undefined
  }
  for (let at = Math.max(from, view.firstIndex); at < end;) {
    const found = readNext(view, engine, at, end)
    const index = found === undefined ? end : (found.index ?? at)
    if (index > at && engine.isDense) lost = { from: at, ...lost, to: index }
    else if (index > at) yield* reportLost()
    at = found instanceof LostEntriesError ? found.to : index + 1
    if (found instanceof CorruptionError) lost = { from: index, cause: found, ...lost, to: at }
    else if (found !== undefined) {
      yield* reportLost()
      yield found
    }
  }
  yield* reportLost()
}

function readNext(
  view: LogView,
  engine: EngineAdapter,
  from: number,
  to: number,
): LogEntry | CorruptionError | undefined {
  try {
    const [entry] = storedEntries(view, from, to)
    if (entry !== undefined) engine.validate(entry)
    return entry
  } catch (error) {
    if (error instanceof CorruptionError) return error
    throw error
  }
}
