import type { Path } from '../../base/files/index.ts'
import { LmdbView } from '../../storage/lmdb/index.ts'

/** One view of each LMDB environment, for all its logs to share, because a view copies the whole data file. */
export class LmdbViews {
  readonly #views = new Map<string, LmdbView>()

  /** Opens the view on first use. Throws like `LmdbView.open`. */
  of({ absolute }: Path): LmdbView {
    const view = this.#views.get(absolute) ?? LmdbView.open(absolute)
    this.#views.set(absolute, view)
    return view
  }

  /** Throws like `LmdbView.checkRemovedLogs`. */
  checkRemovedLogs(): void {
    for (const view of this.#views.values()) view.checkRemovedLogs()
  }

  close(): void {
    for (const view of this.#views.values()) view.close()
  }
}

/** Calls `use` with views that are closed when it settles. */
export async function withLmdbViews<T>(use: (views: LmdbViews) => T | Promise<T>): Promise<T> {
  const views = new LmdbViews()
  try {
    return await use(views)
  } finally {
    views.close()
  }
}
