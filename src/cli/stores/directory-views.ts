import type { Path } from '../../base/files/index.ts'
import { LmdbView } from '../../storage/lmdb/index.ts'
import { openSharedJournalView, type SharedJournalView } from '../../storage/log/index.ts'

/** One view of each LMDB environment or shared journal, for all its logs to share, because a view reads all files. */
export class DirectoryViews {
  readonly #environments = new Map<string, LmdbView>()
  readonly #journals = new Map<string, SharedJournalView>()

  /** Opens the view on first use. Throws like `LmdbView.open`. */
  ofLmdb({ absolute }: Path): LmdbView {
    const view = this.#environments.get(absolute) ?? LmdbView.open(absolute)
    this.#environments.set(absolute, view)
    return view
  }

  /** Opens the view on first use. Throws like `openSharedJournalView`. */
  ofSharedJournal(directory: Path): SharedJournalView {
    const view = this.#journals.get(directory.absolute) ?? openSharedJournalView(directory)
    this.#journals.set(directory.absolute, view)
    return view
  }

  /** Returns the view that {@link ofSharedJournal} has opened for `directory`, if any. */
  openedJournal({ absolute }: Path): SharedJournalView | undefined {
    return this.#journals.get(absolute)
  }

  /** Throws like `LmdbView.checkRemovedLogs`. */
  checkRemovedLogs(): void {
    for (const view of this.#environments.values()) view.checkRemovedLogs()
  }

  close(): void {
    for (const view of [...this.#environments.values(), ...this.#journals.values()]) view.close()
  }
}

/** Calls `use` with views that are closed when it settles. */
export async function withDirectoryViews<T>(use: (views: DirectoryViews) => T | Promise<T>): Promise<T> {
  const views = new DirectoryViews()
  try {
    return await use(views)
  } finally {
    views.close()
  }
}
