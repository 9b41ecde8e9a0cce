/** The shape of a load, which `bounds.property.slow.ts` draws and `worker.ts` runs. */

/** What some of the logs do. */
export interface Habit {
  readonly commitsPerTurn: number
  /** With 0, each commit replaces a small metadata value of up to `entryBytes` instead, like a vote. */
  readonly entriesPerCommit: number
  readonly entryBytes: number
  /** The log trims with each commit, at the end of each round, or never. */
  readonly trims: 'commit' | 'round' | 'never'
  readonly keptEntries: number
  /** The size of a metadata value that the log replaces in each round, like a Paxos snapshot. */
  readonly valueBytes: number
}

export interface Shape {
  readonly backend: 'journal' | 'shared' | 'lmdb'
  readonly logs: number
  readonly most: Habit
  /** The habit of every twentieth log. */
  readonly few: Habit
  /** Whether each log flushes, or one for all. Journals of their own always flush by themselves. */
  readonly flusher: 'each' | 'one'
  /**
   * With `blocking`, a round uses `flushSync` and never yields to the event loop. With `overtaking`, it does so while
   * an asynchronous write is in flight.
   */
  readonly calls: 'asynchronous' | 'blocking' | 'overtaking'
  /** The numbers of logs that are created and removed after each round. */
  readonly joining: number
  readonly leaving: number
}

/** A measured count, and the limit that the docs give for it. */
export interface Reading {
  readonly round: number
  readonly bound: string
  readonly found: number
  readonly limit: number
}
