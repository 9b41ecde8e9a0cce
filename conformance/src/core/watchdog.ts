import { errorCodes } from './error-facts.ts'

/**
 * Waits for `seconds`, then calls `onTimeout` every second. Returns a function that stops the watchdog.
 *
 * Counts one-second ticks because a single long timer would fire spuriously after the process was blocked or
 * suspended, before it could handle a reply that had already arrived.
 */
export function startWatchdog(seconds: number, onTimeout: () => void): () => void {
  let elapsed = 0
  const timer = setInterval(() => {
    elapsed += 1
    if (elapsed >= seconds) onTimeout()
  }, 1000)
  return () => clearInterval(timer)
}

/** The time limit for one call. It is kept in the environment, so that child processes inherit it. */
export const callTimeoutSeconds = (fallback = 30): number =>
  Number(process.env['HOLDFAST_TIMEOUT_SECONDS'] ?? fallback)

/** Returns the result of `body`, or throws `createError()` if it has not settled after `seconds`. */
export async function withTimeout<T>(
  seconds: number,
  createError: () => Error,
  body: () => T | PromiseLike<T>,
): Promise<T> {
  let stop: (() => void) | undefined
  const timeout = new Promise<never>((_, reject) => {
    stop = startWatchdog(seconds, () => reject(Object.assign(createError(), { code: errorCodes.hang })))
  })
  try {
    return await Promise.race([body(), timeout])
  } finally {
    stop?.()
  }
}
