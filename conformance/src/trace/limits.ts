/**
 * Bounds the work whose size a store decides. Most of that work blocks the process, so no timeout or signal could
 * end it. See "Limits" in docs/appendix/crash-model.md.
 */

import { TooLargeError } from '../core/incomplete-error.ts'
import { escapeLine } from '../core/terminal.ts'

/** The limits on one image of the store's files, and then those on one recording. */
const limits = {
  files: 100_000,
  'bytes to read, including holes': 2 ** 33,
  'bytes of data': 2 ** 30,
  'bytes written': 2 ** 30,
  'system calls': 500_000,
}

const formatNumber = (count: number): string => count.toLocaleString('en')

export class Budget {
  readonly #left = { ...limits }

  /**
   * Accounts for work on the file at `path`, before that work is done.
   *
   * @throws {TooLargeError} If the total exceeds its limit.
   */
  spend(amount: number, unit: keyof typeof limits, path: string, sizeBytes?: number): void {
    this.#left[unit] -= amount
    if (this.#left[unit] >= 0) return
    const size = sizeBytes === undefined ? '' : `, which has ${formatNumber(sizeBytes)} bytes`
    throw new TooLargeError(
      `a history was not tested, because it exceeds the limit of ${formatNumber(limits[unit])} ${unit}, ` +
        `at ${escapeLine(path)}${size}`,
    )
  }
}
