/**
 * The directories in which the logs of a shared journal keep their snapshots and their state.
 *
 * Each is named after the ID of its log, which is never given out again. The commit that removes a log therefore
 * also removes its files from view, and no later log can find them. Deleting them only frees their space, so it
 * needs no flush: the next open deletes whatever a crash or an error has left.
 */
import {
  bestEffort,
  durablePaths,
  flushDirectorySync,
  guardDirectory,
  lockFileName,
  type Path,
  readLockFile,
  removeTree,
  tryLockIfSupported,
} from '../../../base/files/index.ts'
import { type BackgroundReporter, CorruptionError, hasCode, LogLockedError } from '../../../base/index.ts'
import type { SharedContent } from './shared-content.ts'

export const groupsDirectoryName = 'groups'

export class GroupDirectories {
  readonly #journal: Path
  /** The parent of all directories. It refuses changes once the journal's directory has been replaced. */
  readonly #parent: Path
  readonly #report: BackgroundReporter
  readonly #removedIds: readonly string[]
  readonly #liveIds: readonly string[]

  /**
   * Lists the directories, and changes nothing. Names that are not IDs of this journal are ignored.
   * @throws {CorruptionError} If a directory shows that the journal has lost the creation of a log.
   */
  constructor(journal: Path, content: SharedContent, report: BackgroundReporter) {
    this.#journal = journal
    this.#parent = guardDirectory(journal).join(groupsDirectoryName)
    this.#report = report
    const names = this.#parent.names()
    this.#removedIds = names.filter((id) => content.statusOf(id) === 'removed')
    this.#liveIds = names.filter((id) => content.statusOf(id) === 'live')
    // A log is durable before it gets a directory. So a directory with an ID that has not been given out
    // shows that the journal is older than its `groups`. A new log would get that ID, and adopt those files.
    const future = names.find((id) => content.statusOf(id) === 'future')
    if (future !== undefined) throw outdatedJournalError(journal, future)
  }

  /**
   * Call it once the journal is durable. Until then, a crash could bring a removed log back. It deletes the
   * directories of removed logs, and makes the names of the others durable, with one flush for all.
   */
  recover(): void {
    for (const id of this.#removedIds) this.delete(id)
    if (this.#liveIds.length > 0) flushDirectorySync(this.#parent)
    for (const { absolute, fileSystem } of this.#flushedAtOpen) durablePaths(fileSystem).add(absolute)
  }

  /** Call it when the journal is closed. */
  release(): void {
    for (const { absolute, fileSystem } of this.#flushedAtOpen) durablePaths(fileSystem).delete(absolute)
  }

  get #flushedAtOpen(): Path[] {
    return [this.#journal, ...this.#liveIds.map((id) => this.pathOf(id))]
  }

  /** The directory exists only once a snapshot or a state has been written to it. */
  pathOf(id: string): Path {
    return this.#journal.join(groupsDirectoryName, id)
  }

  /** @throws {LogLockedError} If the key-value store of the log `id` is open. */
  assertStateClosed(id: string): void {
    const state = this.pathOf(id).join('state')
    // A damaged state must not keep its group from being removed. If it cannot be deleted either, that is reported.
    bestEffort(() => {
      if (state.join(lockFileName).withFile('read', (file) => tryLockIfSupported(file, 'shared')) === false)
        throw new LogLockedError(state.absolute, readLockFile(state).owner)
    })
  }

  /** Deletes the directory of a log whose removal is durable. A failure goes to the observer. */
  delete(id: string): void {
    bestEffort(
      () => removeWithoutFollowing(this.#parent.join(id)),
      (error) => this.#report('clean_up', error),
    )
  }
}

/** Unlike `stat`, `rmdir` does not follow a symbolic link, so its error tells a link from a directory. */
function removeWithoutFollowing(path: Path): void {
  try {
    path.rmdir()
  } catch (error) {
    if (hasCode(error, 'ENOTEMPTY', 'EEXIST')) removeTree(path)
    else if (hasCode(error, 'ENOTDIR')) path.unlink()
    else if (!hasCode(error, 'ENOENT')) throw error
  }
}

/** Returns the error for a directory with an ID that `journal` has not given out yet. */
export function outdatedJournalError(journal: Path, id: string): CorruptionError {
  const detail = `${journal.join(groupsDirectoryName, id)} belongs to a log that was created after the journal's last commit, so the segments have lost commits or are an older copy`
  return new CorruptionError({ log: journal.absolute }, detail)
}
