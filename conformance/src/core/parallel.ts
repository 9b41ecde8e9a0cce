import { availableParallelism } from 'node:os'

/**
 * Runs up to `width` tasks at once, and yields their results in the order of `items`, so that the number of
 * cores cannot change a report. If the caller stops early, the running tasks finish first.
 */
export async function* inParallel<T, R>(
  items: Iterable<T>,
  task: (item: T) => Promise<R>,
  width: number = availableParallelism(),
): AsyncGenerator<R> {
  const running: Promise<R>[] = []
  try {
    for (const item of items) {
      const result = task(item)
      // The rejection is reported when its turn comes.
      result.catch(() => undefined)
      running.push(result)
      if (running.length >= width) yield await (running.shift() as Promise<R>)
    }
    while (running.length > 0) yield await (running.shift() as Promise<R>)
  } finally {
    await Promise.allSettled(running)
  }
}
