import { CorruptionError, type CorruptionLocation } from '../../../base/index.ts'

/** The same advice as in `docs/shared-journal.md`. A log holds a vote, so it cannot simply be removed. */
const advice =
  'Repair only the logs that have corrupt entries. If a snapshot covers those entries, trim past them. ' +
  "Otherwise, replace this node in the log's group, and then remove the log"

/** Returns the error for damage that costs only entries, so that the other logs of the journal are unaffected. */
export function corruptEntriesError(
  location: CorruptionLocation,
  detail: string,
  options?: ErrorOptions,
): CorruptionError {
  return new CorruptionError(location, detail, options, advice)
}
