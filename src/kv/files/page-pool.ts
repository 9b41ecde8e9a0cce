/**
 * A pool of reusable pages. Reuse avoids event loop stalls, because V8 runs a full garbage collection for
 * every 64 MiB of newly allocated off-heap memory.
 */
import type { Row } from '../core/values.ts'
import { pageBytes, RowPage, rowFootprint } from './row-page.ts'

/** Number of spare pages that trimming keeps: enough for one page split. */
const minSpares = 4

export class PagePool {
  readonly #spares: RowPage[] = []

  /** Returns a page that contains only `row`. */
  allocate(row: Row): RowPage {
    const page = rowFootprint(row) > pageBytes ? new RowPage(rowFootprint(row)) : this.#acquire()
    page.splice(0, 0, row)
    return page
  }

  /** Returns a page with rows `[from, to)` of `page`. The full range shares `page` instead of copying it. */
  slice(page: RowPage, from: number, to: number): RowPage {
    if (to - from === page.count) {
      page.refCount += 1
      return page
    }
    const copy = this.#acquire()
    copy.append(page.slice(from, to))
    return copy
  }

  /** Returns `page` if it is unshared. Otherwise releases it and returns a private copy. */
  makeWritable(page: RowPage): RowPage {
    if (page.refCount === 1) return page
    page.refCount -= 1
    const copy = this.#acquire()
    copy.copyFrom(page)
    return copy
  }

  release(page: RowPage): void {
    page.refCount -= 1
    if (page.refCount === 0 && page.isRegular) this.#spares.push(page)
  }

  /** Drops spare pages until those above the minimum occupy at most `maxBytes`. */
  trim(maxBytes: number): void {
    while ((this.#spares.length - minSpares) * pageBytes > maxBytes) this.#spares.pop()
  }

  #acquire(): RowPage {
    const page = this.#spares.pop() ?? new RowPage(pageBytes)
    page.refCount = 1
    page.clear()
    return page
  }
}
