/** Tracks the statistics and health of the stores of one kind that share a `log` label. */

interface OpenStore<Stats> {
  readonly name: string
  readonly recoverySeconds: number
  readonly stats: () => Stats
}

/** The statistics of an open store at one point in time. `stats` is undefined if reading them threw. */
interface StoreReading<Stats> {
  readonly recoverySeconds: number
  readonly stats: Stats | undefined
}

export class StoreTracker<Stats> {
  readonly #hasFailed: (stats: Stats) => boolean
  readonly #open: OpenStore<Stats>[] = []
  /** Names of stores that failed to open or were closed after a failure, and have not been reopened. */
  readonly #down = new Set<string>()
  /** The statistics of each open store at the start of the last scrape. */
  readings: readonly StoreReading<Stats>[] = []

  constructor(hasFailed: (stats: Stats) => boolean) {
    this.#hasFailed = hasFailed
  }

  /** Whether any store is open or down. */
  get isExported(): boolean {
    return this.#open.length + this.#down.size > 0
  }

  read(): void {
    this.readings = this.#open.map(readStats)
  }

  /** Whether any store has failed. Unreadable statistics count as a failure: the directory may be gone. */
  get hasFailed(): boolean {
    return (
      this.#down.size > 0 || this.readings.some(({ stats }) => stats === undefined || this.#hasFailed(stats))
    )
  }

  opened({ log, durationMs = 0, stats }: { log: string; durationMs?: number; stats: () => Stats }): void {
    this.#open.push({ name: log, recoverySeconds: durationMs / 1000, stats })
    this.#down.delete(log)
  }

  openFailed(name: string): void {
    this.#down.add(name)
  }

  /** Stops tracking a store. If several share its name, removes the one that reports being closed. */
  closed({ log, hasFailed }: { log: string; hasFailed: boolean }): void {
    const candidates = this.#open.filter(({ name }) => name === log)
    const closedStore = candidates.length > 1 ? (candidates.find(isClosed) ?? candidates[0]) : candidates[0]
    if (closedStore !== undefined) this.#open.splice(this.#open.indexOf(closedStore), 1)
    if (hasFailed) this.#down.add(log)
  }
}

function readStats<Stats>({ recoverySeconds, stats }: OpenStore<Stats>): StoreReading<Stats> {
  try {
    return { recoverySeconds, stats: stats() }
  } catch {
    return { recoverySeconds, stats: undefined }
  }
}

function isClosed({ stats }: OpenStore<unknown>): boolean {
  try {
    stats()
    return false
  } catch (error) {
    // Compare the code instead of the class, because the store may come from another copy of this package.
    return (error as { readonly code?: unknown } | null)?.code === 'HOLDFAST_LOG_CLOSED'
  }
}
