/** Limits the work that runs at once. No finding may depend on that limit. */
import { availableParallelism } from 'node:os'

/** One more than the cores, because a store often waits for a sync or for another process. */
let maxJobs = availableParallelism() + 1
let runningJobs = 0
const waitingJobs: (() => void)[] = []

export const getMaxJobs = (): number => maxJobs

/** Must be called before any job starts. */
export function setMaxJobs(count: number): void {
  maxJobs = count
}

/** Runs one history or one recovery as soon as the limit allows that. `job` must not wait for another job. */
export async function asJob<T>(job: () => Promise<T>): Promise<T> {
  if (runningJobs < maxJobs) runningJobs += 1
  else await new Promise<void>((start) => waitingJobs.push(start))
  try {
    return await job()
  } finally {
    const next = waitingJobs.shift()
    if (next === undefined) runningJobs -= 1
    else next()
  }
}

interface Outcome {
  readonly violation: unknown
  readonly cause?: string | undefined
}

/**
 * Runs up to `width` checks at once, and yields their results in the order of `items`, so that the number of
 * jobs cannot change a report. If the caller stops early, the running checks finish first.
 *
 * They also finish before a violation is yielded, unless its cause has occurred. The reruns that confirm it must all get
 * the same process, so no check may return another one to the pool between them.
 */
export async function* inParallel<T, R extends Outcome>(
  items: Iterable<T>,
  check: (item: T) => Promise<R>,
  width: number = maxJobs,
): AsyncGenerator<R> {
  const running: Promise<R>[] = []
  const causes = new Set<string>()
  const next = async (): Promise<R> => {
    const result = await (running.shift() as Promise<R>)
    const { violation, cause } = result
    if (violation === undefined || (cause !== undefined && causes.has(cause))) return result
    if (cause !== undefined) causes.add(cause)
    await Promise.allSettled(running)
    return result
  }
  try {
    for (const item of items) {
      const result = check(item)
      // The rejection is reported when its turn comes.
      result.catch(() => undefined)
      running.push(result)
      if (running.length >= width) yield await next()
    }
    while (running.length > 0) yield await next()
  } finally {
    await Promise.allSettled(running)
  }
}
