/** Finds the call of this run that corresponds to a call of an earlier run of the same history. */
import type { CallAddress } from '../trace/traced-call.ts'

export type Fault = 'EIO' | 'ENOSPC' | 'EMFILE' | 'short write'

export interface AimedFault {
  readonly fault: Fault
  /** The call in the earlier run. */
  readonly address: CallAddress
  /** The paths of the earlier run, in the order of their first use. */
  readonly paths: readonly string[]
}

/**
 * Matches the paths of this run with those of the earlier run. Temporary names differ between runs, but they
 * appear in the same order. So a path that did not occur in the earlier run is matched with the first path of
 * that run that has no match yet:
 *
 *     earlier run    store   store/k1.83fa   store/k1   store/k2.07c1
 *     this run       store   store/k1.d94e   store/k1   store/k2.5b20
 */
export class Aim {
  readonly #aimed: AimedFault | undefined
  readonly #unused: Set<string>
  /** The path of the earlier run for which each path of this run stands. */
  readonly #twins = new Map<string, string>()
  readonly #counts = new Map<string, number>()

  constructor(aimed: AimedFault | undefined) {
    this.#aimed = aimed
    this.#unused = new Set(aimed?.paths)
  }

  /** Counts a call. Returns its address, and the fault that it must get, if any. */
  next(name: string, path: string): { address: CallAddress; fault: Fault | undefined } {
    const nth = (this.#counts.get(`${name} ${path}`) ?? 0) + 1
    this.#counts.set(`${name} ${path}`, nth)
    const wanted = this.#aimed?.address
    const isHit = this.#twinOf(path) === wanted?.path && name === wanted.name && nth === wanted.nth
    return { address: { name, path, nth }, fault: isHit ? this.#aimed?.fault : undefined }
  }

  #twinOf(path: string): string {
    const [firstUnused = ''] = this.#unused
    const twin = this.#twins.get(path) ?? (this.#unused.has(path) ? path : firstUnused)
    this.#twins.set(path, twin)
    this.#unused.delete(twin)
    return twin
  }
}
