/**
 * Identifies a log entry. Both fields are non-negative safe integers. Index 0 with term 0 is the position
 * before the first entry.
 */
export interface LogId {
  readonly index: number
  readonly term: number
}
