/** Pages that are used again. V8 collects its whole heap for every 64 MiB of new memory outside it, and holds the event loop for that. */
import type { Row } from '../core/values.ts'
import { pageBytes, RowPage, roomFor } from './row-page.ts'

/** Enough to split a page. */
const sparesMin = 4

export class PagePool {
  readonly #spares: RowPage[] = []

  /** A page with `row` alone. */
  pageOf(row: Row): RowPage {
    const page = roomFor(row) > pageBytes ? new RowPage(roomFor(row)) : this.#take()
    page.splice(0, 0, row)
    return page
  }

  /** A page with the rows of `page` from position `from` to `to`. If these are all, it is `page`, with one more user. */
  partOf(page: RowPage, from: number, to: number): RowPage {
    if (to - from === page.count) {
      page.users += 1
      return page
    }
    const part = this.#take()
    part.append(page.slice(from, to))
    return part
  }

  /** Exchanges `page` for one with the same rows that the caller may change. */
  own(page: RowPage): RowPage {
    if (page.users === 1) return page
    page.users -= 1
    const copy = this.#take()
    copy.copyFrom(page)
    return copy
  }

  release(page: RowPage): void {
    page.users -= 1
    if (page.users === 0 && page.isRegular) this.#spares.push(page)
  }

  /** Leaves spare pages beyond so many bytes to the garbage collector. */
  trim(bytesMax: number): void {
    while ((this.#spares.length - sparesMin) * pageBytes > bytesMax) this.#spares.pop()
  }

  #take(): RowPage {
    const page = this.#spares.pop() ?? new RowPage(pageBytes)
    page.users = 1
    page.clear()
    return page
  }
}
