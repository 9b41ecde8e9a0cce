/**
 * Decides when an applier should compact. It stores nothing: a restart counts the entries after the snapshot again.
 *
 * A compaction is due when the entries since the last snapshot are as large as that snapshot. A fixed interval
 * would write a large state over and over for a little log. It would also starve a slow follower, because the
 * entries after the snapshot that it is receiving would be purged before the transfer ends.
 *
 * @see Ongaro 2014, section 5.1.2
 */

/** What an entry takes in the log apart from its data, if it is the only one in its commit. */
export const entryCostBytes = 64
/** The log's table of terms grows with each election, and only a purge shortens it. */
const maxTerms = 100

/** How far a machine has come. */
export interface Progress {
  /** The size of all entries that the applier has gone through since it was opened. */
  readonly logBytes: number
  readonly term: number
}

export class CompactionSchedule {
  readonly #minBytes: number
  #snapshot: Progress = { logBytes: 0, term: 0 }
  #snapshotBytes = 0
  #failure: Progress | undefined

  constructor(minBytes: number) {
    this.#minBytes = minBytes
  }

  isDue(now: Progress): boolean {
    const hasPassed = (then: Progress, bytes: number): boolean =>
      now.logBytes - then.logBytes >= bytes || now.term - then.term >= maxTerms
    // A compaction that fails may first have filled the disk, so it must not be repeated after every entry.
    if (this.#failure !== undefined && !hasPassed(this.#failure, this.#minBytes)) return false
    return hasPassed(this.#snapshot, Math.max(this.#minBytes, this.#snapshotBytes))
  }

  /** @param bytes The size of the snapshot, unless an existing one has made it unnecessary. */
  noteSnapshot(at: Progress, bytes: number = this.#snapshotBytes): void {
    this.#snapshot = at
    this.#snapshotBytes = bytes
    this.#failure = undefined
  }

  noteFailure(at: Progress): void {
    this.#failure = at
  }
}
