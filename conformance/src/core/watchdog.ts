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
