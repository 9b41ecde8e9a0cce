/** Tracks the statistics and health of the stores of one kind that share a `log` label. */
import type { CloseEvent } from '../base/index.ts'

interface OpenStore<Stats> {
  readonly log: string
  readonly durationMs?: number
  readonly stats: () => Stats
}

/** The statistics of a store at one point in time. `stats` is undefined if reading them threw. */
interface StoreReading<Stats> {
  readonly recoverySeconds: number
  /** False for the statistics that are kept after a failure. */
  readonly isOpen: boolean
  readonly stats: Stats | undefined
}

export class StoreTracker<Stats> {
  readonly #hasFailed: (stats: Stats) => boolean
  readonly #open: OpenStore<Stats>[] = []
  /** The stores that failed and have not been reopened, by name, with the statistics that they still export. */
  readonly #down = new Map<string, Stats | undefined>()
  /** The statistics of each store at the start of the last scrape. */
  readings: readonly StoreReading<Stats>[] = []
  /** Whether a store of this kind has ever been open. */
  wasOpened = false

  constructor(hasFailed: (stats: Stats) => boolean) {
    this.#hasFailed = hasFailed
  }

  /** Whether any store is open or down. */
  get isExported(): boolean {
    return this.#open.length + this.#down.size > 0
  }

  read(): void {
    const readings = this.#open.map(readStats)
    for (const stats of this.#down.values())
      if (stats) readings.push({ recoverySeconds: 0, isOpen: false, stats })
    this.readings = readings
  }

  /** Whether any store has failed. Unreadable statistics count as a failure: the directory may be gone. */
  get hasFailed(): boolean {
    return (
      this.#down.size > 0 || this.readings.some(({ stats }) => stats === undefined || this.#hasFailed(stats))
    )
  }

  /** The names of the stores that are open. */
  get openNames(): string[] {
    return this.#open.map(({ log }) => log)
  }

  /** Stops exporting the failed stores that `isGone` selects. Returns whether there were any. */
  forget(isGone: (log: string) => boolean): boolean {
    const names = [...this.#down.keys()].filter(isGone)
    for (const name of names) this.#down.delete(name)
    return names.length > 0
  }

  opened(store: OpenStore<Stats>): void {
    this.#open.push(store)
    this.#down.delete(store.log)
    this.wasOpened = true
  }

  /**
   * Stops tracking a store. If several share its name, removes the one that reports being closed.
   * @param retain Receives the last statistics, and returns those to export for as long as the store is down.
   */
  closed({ log, hasFailed, wasOpening }: CloseEvent, retain?: (last: Stats) => Stats | undefined): void {
    const candidates = wasOpening ? [] : this.#open.filter((store) => store.log === log)
    const store = candidates.length > 1 ? (candidates.find(isClosed) ?? candidates[0]) : candidates[0]
    if (store !== undefined) this.#open.splice(this.#open.indexOf(store), 1)
    const last = store && retain && readStats(store).stats
    const retained = last === undefined ? this.#down.get(log) : retain?.(last)
    if (hasFailed) this.#down.set(log, retained)
  }
}

function readStats<Stats>({ durationMs = 0, stats }: OpenStore<Stats>): StoreReading<Stats> {
  const recoverySeconds = durationMs / 1000
  try {
    return { recoverySeconds, isOpen: true, stats: stats() }
  } catch {
    return { recoverySeconds, isOpen: true, stats: undefined }
  }
}

function isClosed({ stats }: OpenStore<unknown>): boolean {
  try {
    stats()
    return false
  } catch (error) {
    // Compare the code instead of the class, because the store may come from another copy of this package.
    return (error as { readonly code?: unknown } | null)?.code === 'HOLDFAST_CLOSED'
  }
}
